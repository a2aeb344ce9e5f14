//! Tests the evaluation of predicates on a checked-in trace, and their error messages.

use std::collections::BTreeMap;

use klog_support::{NamedTrace, committed, read};
use klog_trace::property::Property;
use klog_trace::{ClusterView, Trace};
use serde_json::Value as Json;

use super::parse::KEYWORDS;
use super::path::{Root, field_names, root_names};
use super::{FIELDS, HELP, Invariant, Predicate, Value, Watch};

/// Every state of a trace, the start first.
fn states(trace: &Trace) -> Vec<ClusterView> {
    let mut states = vec![ClusterView::at(&trace.start, trace.header.bounds.policy())];
    for step in &trace.steps {
        states.push(states[states.len() - 1].after(step));
    }
    states
}

/// Every state of a trace in which a follower truncates a committed record and then leads. It has
/// two brokers, and b1 leads at first. The state at index n follows step n:
///
/// 1. A producer writes the value 1 to b1.
/// 2. b2's fetch reaches b1.
/// 3. b2 receives the record.
/// 4. b2's next fetch reaches b1, which commits the record.
/// 5. b2 crashes.
/// 6. b2 restarts.
/// 7. b2 learns that it follows b1, and truncates the record.
/// 8. The controller makes b2 the leader.
/// 9. b2 learns that it leads, so the record is lost.
fn kip101() -> Vec<ClusterView> {
    states(&Trace::from_bytes(read("traces/diverge/kip101-scenario-1.jsonl").as_bytes()).unwrap())
}

fn predicate(text: &str) -> Predicate {
    Predicate::parse(text).unwrap_or_else(|error| panic!("{error}"))
}

/// Each predicate with the steps after which it holds, one digit per step. 0 is the initial state.
const TRUE_AFTER: &[(&str, &str)] = &[
    ("b1.hw > b2.hw", "456789"),
    ("b1.hw < b2.hw and controller.leader = b1", ""),
    ("b2.hw < b1.hw and controller.leader = b1", "4567"),
    ("controller.leader = b2 or b2.life = crashed", "589"),
    ("some broker: log.len >= 1 and life = up", "123456789"),
    ("some broker: (life = crashed) and hw = 0", "5"),
    ("(some broker: life = crashed) or b1.hw = 0", "01235"),
    ("all broker: leo = 1", "3456"),
    ("all broker: hw <= leo", "0123456789"),
    ("all broker: id > 0 and some broker: life = crashed", "5"),
    ("committed-survives", "012345678"),
    ("not committed-survives", "9"),
    ("not b1.hw = 0 and b2.leo = 0", "789"),
    ("b1.leo = 0 or b1.leo = 1 and b2.leo = 0", "012789"),
    ("controller.isr = {2, 1}", "0123456789"),
    ("controller.isr = {1}", ""),
    ("controller.isr != {b1}", "0123456789"),
    ("controller.elr = {}", "0123456789"),
    ("b2 in controller.isr", "0123456789"),
    ("b3 in controller.isr", ""),
    ("b2.life in {crashed, stopped}", "5"),
    ("some broker: id = controller.leader and not leads", "8"),
    ("b2.log[0].value = 1", "3456"),
    ("b1.log = b2.log", "03456"),
    ("b1.log[0] = b2.log[0]", "03456"),
    ("b2.epochs[0].epoch = 1", "9"),
    ("committed[0] = 1", "456789"),
    ("1 in committed", "456789"),
    ("committed[0] = none", "0123"),
    ("b2.epoch = none", "56"),
    ("b2.epoch = 0", "0123478"),
    ("b2.epoch != 0", "569"),
    ("b2.epoch < 5", "01234789"),
    ("none = b3.hw", "0123456789"),
    ("b3.leads", ""),
    ("b2.leads", "9"),
    ("b1.leads = b2.leads", "9"),
    ("b2.leader = b1", "0123478"),
    ("all broker: leader = controller.leader", "012347"),
    ("b2.isr = {1, 2}", "9"),
    ("b2.role.is = leader", "9"),
    ("b2.role.is = none", "56"),
    ("all broker: role.is = leader", "9"),
    ("leader = b2.role.is", "9"),
    ("b2.role.epoch = b2.leader_epoch", "0123456789"),
    ("controller.leader_epoch = 1 and controller.epoch = 1", "89"),
    ("controller.image.brokers[0].state = active", "0123456789"),
    // Fields that are not serialized when they have their default value.
    ("b1.log_start = 0 and b1.cut_off.len = 0 and b1.cut_off = {}", "0123456789"),
    ("b2.role.truncating = false", "0123478"),
    ("b1.flushing = none and b1.flushing.upto = none", "0123456789"),
    ("controller.old.isr = none", "0123456789"),
    ("unclean", ""),
    ("NOT Committed_Survives AND B2.LeaderEpoch = 1 and b1.life != PowerLost", "9"),
    ("controller.min-isr < 1_000", "0123456789"),
    // Named quantifiers, and a broker that a value chooses.
    ("some broker f: some broker l: f.hw < l.hw", "456789"),
    ("all broker f: all broker l: f != l implies f.leo = l.leo", "03456"),
    ("some broker leader: leader.is = leader and leader = b2", "9"),
    ("some broker: some broker other: leo > other.leo", "12789"),
    ("some broker f: f.leader.hw > f.hw", "478"),
    ("some broker: leader.hw > hw", "478"),
    ("controller.leader.leo = 0", "089"),
    ("b2.leader.hw = none", "56"),
    ("controller.isr[1].life = crashed", "5"),
    ("b1.followers[0].broker.leader.leads", "01234789"),
    // Offsets, computed indices, counts and arithmetic.
    ("some offset o: true or o = 0", "123456789"),
    ("all offset o: b1.log[o] = b2.log[o]", "03456"),
    ("some offset o: committed[o] != none and b2.log[o].value != committed[o]", "789"),
    ("b1.log[b1.hw - 1].value = 1", "456789"),
    ("b1.log[b2.leo] = (0, 1)", "12789"),
    ("b1.followers[b2.hw].broker.log[b1.leo-1].value = 1", "3456"),
    ("count(broker: leo = 1) = 2", "3456"),
    ("2 * count(broker f: f.leads) > count(broker: true)", "9"),
    ("count(offset o: o < b1.hw) = 1", "456789"),
    ("b1.leo-b1.hw = 1", "123"),
    ("1 + 2 * b1.hw = 3 and max(b1.hw, b2.hw) = 1", "456789"),
    ("(if b2.leads then b2.leo else b1.leo) = 0", "09"),
    ("b2.epoch + 1 = none", "56"),
    ("{b1.leo, b2.leo} = {0, 1}", "12789"),
    ("b2.life = power-lost or b2.leader-epoch = 1", "9"),
    ("false implies false implies false", "0123456789"),
    ("true or true implies b2.leads", "9"),
];

#[test]
fn predicates_hold_in_the_expected_states() {
    let states = kip101();
    for (text, steps) in TRUE_AFTER {
        let predicate = predicate(text);
        let holds = states.iter().enumerate().filter(|(_, state)| predicate.holds(*state));
        let holds: String = holds.map(|(step, _)| step.to_string()).collect();
        assert_eq!(holds, *steps, "{text}");
    }
}

#[test]
fn every_property_is_a_predicate() {
    for property in Property::invariants() {
        let id = property.id();
        for state in kip101() {
            assert_eq!(predicate(id).holds(&state), property.check(&state).is_none(), "{id}");
        }
    }
}

#[test]
fn a_watch_shows_the_value_at_its_path() {
    let last = kip101().pop().expect("there is a state");
    let shown = |text: &str| Watch::parse(text).expect(text).value(&last).to_string();
    let rows = [
        ("b1.hw", "1"),
        ("b1.log", "[[0, 1]]"),
        ("b1.waiting", "[{offset: 0, value: 1, epoch: 0}]"),
        ("b2.life", "up"),
        ("b2.leads", "true"),
        ("controller.isr", "[1, 2]"),
        ("controller.last_leader", "none"),
        ("b3", "none"),
        ("count(broker: leads) + b1.hw", "3"),
    ];
    for (path, value) in rows {
        assert_eq!(shown(path), value, "{path}");
    }
}

/// Invalid predicates: the text, the column of the caret, and the message.
const ERRORS: &[(&str, usize, &str)] = &[
    ("", 0, "expected a name or a value"),
    ("b1.hv < 2", 3, "there is no `hv` here; did you mean `hw`?"),
    ("some broker: HW < 2 and hww = 1", 24, "unknown name `hww`; did you mean `hw`?"),
    ("hw < 2", 0, "`hw` must be qualified; did you mean `b1.hw`?"),
    (
        "b1.hw = 0 or leader = b1",
        13,
        "`leader` must be qualified; did you mean `b1.leader` or `controller.leader`?",
    ),
    ("b1.elr = {}", 3, "there is no `elr` here; did you mean `controller.elr`?"),
    ("controler.isr = {1}", 0, "unknown name `controler`; did you mean `controller`?"),
    (
        "not comitted-survives",
        4,
        "unknown name `comitted-survives`; did you mean `committed-survives`?",
    ),
    ("b1.log[0].valu = 1", 10, "there is no `valu` here; did you mean `value`?"),
    ("b1.log.size = 1", 7, "there is no `size` here; expected one of len, [0]"),
    ("b1.log[0][2] = 1", 10, "there is no element 2 here"),
    ("b1.log[x] = 1", 7, "unknown name `x`"),
    ("b1.log[-1] = 1", 7, "an index counts from 0"),
    ("b1.log[b1.leads] = 1", 7, "expected a number, found true or false"),
    ("b1.log[0][b1.hw] = 1", 10, "only a list takes such an index"),
    ("b1.leader.hv = 1", 10, "there is no `hv` here; did you mean `hw`?"),
    ("b1.hw.hw = 1", 6, "`hw` has no fields"),
    ("all broker f: hw = 1", 14, "`hw` must be qualified; did you mean `f.hw`?"),
    ("all broker f: all broker l: f.hw <= f.leo", 25, "`l` is never used"),
    ("all broker f: all broker f: f.leads", 25, "`f` has a meaning; use another name"),
    ("all broker b2: b2.leads", 11, "`b2` has a meaning; use another name"),
    ("all offset: true", 10, "expected a name and `:`, as in `all offset o:`"),
    ("all offset o: o.hw = 1", 16, "`o` has no fields"),
    ("count(broker: leads)", 0, "expected true or false, found a number"),
    ("b1.leads => b1.hw = 0", 9, "`=>` is not valid here; did you mean `implies`?"),
    ("old(b1.hw) = 0", 0, "only an invariant can read the previous state"),
    ("b1.hw.x = 1", 6, "`hw` has no fields"),
    ("b1.log.len.x = 1", 11, "there is no `x` here: this has no fields"),
    ("b1.hw", 0, "expected true or false, found a number"),
    ("b1.hw < and", 8, "expected a name or a value"),
    ("b1.", 3, "expected a field"),
    ("b1.hw = 1 2", 10, "expected an operator or the end"),
    ("(b1.hw = 1", 10, "expected an operator or `)`"),
    (
        "some broker: some broker: hw > hw",
        5,
        "the inner quantifier hides this broker; name it, as in `all broker f:`",
    ),
    ("some brokers: hw = 1", 5, "expected `broker` or `offset`"),
    ("all broker hw = 1", 11, "expected `:`"),
    ("b1.hw == 1", 6, "`==` is not valid here; did you mean `=`?"),
    ("b1.hw = 1 && b2.leads", 10, "`&&` is not valid here; did you mean `and`?"),
    ("b1.hw = ü", 8, "`ü` is not valid here"),
    ("b1.hw = 99999999999", 8, "the number is too large"),
    (
        "b1.life = upp",
        10,
        "expected `up`, `crashed`, `power-lost` or `stopped`; did you mean `up`?",
    ),
    ("b1.life in {up, down}", 16, "expected `up`, `crashed`, `power-lost` or `stopped`"),
    ("b1.leads = 1", 11, "expected true or false, as on the left, found a number"),
    ("controller.leader = b2.log", 20, "expected a number, as on the left, found a list"),
    ("b1.leads < 1", 0, "expected a number, found true or false"),
    ("b1 in b2.hw", 6, "expected a list, found a number"),
    ("true in controller.isr", 0, "expected a number, as in the list, found true or false"),
    ("b1.hw in {1, true}", 13, "expected a number, as before, found true or false"),
    ("controller.image.brokers[0] = active", 0, "expected one of its fields: epoch, state"),
];

#[test]
fn an_error_points_at_its_position() {
    for (text, column, message) in ERRORS {
        let error = Predicate::parse(text).expect_err(text).to_string();
        assert_eq!(error, format!("{text}\n{}^\n{message}", " ".repeat(*column)));
    }
    let error = Predicate::parse("b1.leads\nand\tü").expect_err("two lines").to_string();
    assert_eq!(error, "b1.leads and ü\n             ^\n`ü` is not valid here");
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    for text in ["(", "{", "not ", "some broker: ", "b1.log["] {
        let endless = Predicate::parse(&text.repeat(100_000)).expect_err("it does not end");
        assert_eq!(endless.message, "there are more than 500 tokens");
    }
    for text in ["(", "{", "some broker: ", "b1.log[", "true implies "] {
        let deep = Predicate::parse(&text.repeat(41)).expect_err("it does not end");
        assert_eq!(deep.message, "it is nested more than 40 deep");
    }

    let last = &kip101()[9];
    assert!(predicate(&format!("{}b1.leads{}", "(".repeat(39), ")".repeat(39))).holds(last));
    assert!(predicate(&format!("{}true", "not ".repeat(498))).holds(last));
    assert!(predicate(&format!("{}1 = 248", "1 + ".repeat(247))).holds(last));
}

fn invariant(expression: &str) -> Invariant {
    Invariant::parse(&format!("mine: {expression}"), 2).unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn an_invariant_reads_the_previous_state() {
    let states = kip101();
    for (expression, violated_by) in [
        ("all broker: leo >= old(leo)", vec![7]),
        ("all broker f: old(f.life) = up", vec![6]),
        ("old(controller.leader) = controller.leader", vec![8]),
        ("old(committed-survives) implies committed-survives", vec![9]),
        ("all offset o: old(b2.log[o]) in {none, b2.log[o]}", vec![7]),
        ("old(b1.leo) = 1", vec![0, 1]),
    ] {
        let invariant = invariant(expression);
        assert!(invariant.reads_previous());

        let violations = (0..states.len()).filter(|step| {
            let before = step.checked_sub(1).map(|earlier| &states[earlier]);
            !invariant.holds(before, &states[*step])
        });
        assert_eq!(violations.collect::<Vec<_>>(), violated_by, "{expression}");
    }
    assert!(!invariant("controller.old.isr = none").reads_previous());
}

#[test]
fn a_violated_invariant_names_its_exceptions() {
    let last = &kip101()[9];
    for (expression, exceptions) in [
        ("all broker: leo = 1", "b2"),
        ("all broker f: all broker l: l.leads implies f.hw <= l.hw", "f = b1, l = b2"),
        ("b1.leads implies all offset o: b1.log[o] = b2.log[o]", "o = 0"),
        ("(all broker f: f.leo = 0) and b1.leads", "f = b1"),
        ("not (all broker f: f.leads)", ""),
        ("all broker f: f.leads", ""),
    ] {
        assert_eq!(invariant(expression).exceptions(None, last).join(", "), exceptions);
    }
}

#[test]
fn an_invariant_lists_what_it_reads() {
    for (expression, fields) in [
        ("all broker: id > 0 and hw <= leo", "broker.hw broker.log"),
        ("b1.role.epoch = old(b2.leader_epoch) or b1.leads", "broker.epoch broker.leads"),
        ("controller.image.isr[b1.hw].life = up", "broker.hw broker.life controller.isr"),
        ("all offset o: o < controller.leader_epoch", "broker.log committed controller.epoch"),
        ("committed-survives or controller = none", "controller property:committed-survives"),
    ] {
        let read: Vec<String> = invariant(expression).fields().into_iter().collect();
        assert_eq!(read.join(" "), fields);
    }
}

#[test]
fn an_invariant_has_a_name_of_its_own() {
    let parsed = Invariant::parse(" in-log : all broker:\n hw <= leo", 2).expect("it is valid");
    assert_eq!((parsed.name(), &*parsed.to_string()), ("in-log", "all broker: hw <= leo"));
    assert_eq!(
        Invariant::parse("all broker: hw <= leo", 2).expect("it is valid").name(),
        "invariant"
    );

    for (text, at, message) in [
        ("my own: b1.hw = 0", 3, "expected an operator"),
        ("acknowledged: true", 0, "`acknowledged` is built in"),
        ("hw_in_log: true", 0, "`hw-in-log` is built in"),
        ("mine:", 5, "expected a name or a value"),
        ("mine: b3.hw = 0", 6, "there is no b3"),
        ("mine: old(old(b1.leads))", 10, "`old` goes back only one step"),
    ] {
        let error = Invariant::parse(text, 2).expect_err(text);
        assert!(error.at == at && error.message.starts_with(message), "{error}");
    }
}

#[test]
fn the_examples_in_the_help_parse() {
    let examples = HELP.lines().skip(1).take_while(|line| !line.is_empty());
    let examples: Vec<Predicate> = examples.map(predicate).collect();
    assert_eq!(examples.len(), 4);
}

#[test]
fn the_help_lists_every_field() {
    let (_, rest) = FIELDS.split_once("  b1.").expect("a broker's fields");
    let (of_broker, rest) = rest.split_once("  controller.").expect("the controller's fields");
    let (of_controller, of_history) = rest.split_once("(no prefix)").expect("the other fields");

    for (listed, root) in
        [(of_broker, Root::Broker), (of_controller, Root::Controller), (of_history, Root::Ghost)]
    {
        let listed: Vec<&str> = listed.split(',').map(str::trim).collect();
        assert_eq!(listed, field_names(root));
    }
}

#[test]
fn kafkas_full_names_mean_the_same_fields() {
    let full = predicate("b2.highWatermark < b2.log_end_offset");
    let short = predicate("b2.hw < b2.leo");
    let holds = |predicate: &Predicate| -> Vec<bool> {
        kip101().iter().map(|state| predicate.holds(state)).collect()
    };

    assert_eq!(holds(&full), holds(&short));
    assert!(holds(&full).contains(&true) && holds(&full).contains(&false));
    assert!(Predicate::parse("b2.low_watermark = 0").is_err());
}

#[test]
fn no_name_has_two_meanings() {
    let mut names = root_names(true);
    names.extend(KEYWORDS.map(str::to_owned));
    names.extend(Property::invariants().map(|property| property.id().to_owned()));
    names.sort();
    let twice: Vec<_> = names.windows(2).filter(|pair| pair[0] == pair[1]).collect();
    assert!(twice.is_empty(), "{twice:?}");
}

/// Parsed watches by path, so that each is parsed once.
type Watches = BTreeMap<String, Watch>;

/// Compares the JSON of a state, recursively, with what a watch on the same path shows.
fn compare(watches: &mut Watches, path: &str, json: &Json, state: &ClusterView) {
    let mut shown = |path: &str| {
        let read = || Watch::parse(path).unwrap_or_else(|error| panic!("{error}"));
        watches.entry(path.to_owned()).or_insert_with(read).value(state)
    };
    let value = shown(path);
    match json {
        Json::Null => assert_eq!(value, Value::None, "{path}"),
        Json::Bool(flag) => assert_eq!(value, Value::Bool(*flag), "{path}"),
        Json::Number(number) => assert_eq!(value.to_string(), number.to_string(), "{path}"),
        Json::String(word) => assert_eq!(value, Value::Word(word.clone().into()), "{path}"),
        Json::Array(all) => {
            assert_eq!(shown(&format!("{path}.len")), Value::Number(all.len() as i64), "{path}");
            for (at, element) in all.iter().enumerate() {
                compare(watches, &format!("{path}[{at}]"), element, state);
            }
        }
        Json::Object(fields) => {
            for (name, value) in fields {
                compare(watches, &format!("{path}.{name}"), value, state);
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_path_of_every_trace_can_be_watched() {
    let mut watches = Watches::new();
    for NamedTrace { trace, .. } in committed() {
        for state in states(&trace) {
            for (id, broker) in (1..).zip(&state.brokers) {
                let json = serde_json::to_value(broker).expect("it is plain data");
                compare(&mut watches, &format!("b{id}"), &json, &state);
            }
            let json = serde_json::to_value(&state.controller).expect("it is plain data");
            compare(&mut watches, "controller", &json, &state);
            let json = serde_json::to_value(&state.ghost).expect("it is plain data");
            for (name, value) in json.as_object().expect("it has fields") {
                compare(&mut watches, name, value, &state);
            }
        }
    }
    for rare in ["controller.old.isr", "b1.flushing.uncut", "b1.log_start"] {
        assert!(watches.contains_key(rare), "no trace has {rare}");
    }
}
