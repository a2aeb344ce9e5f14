//! Follows the advice for generated deployments, as a user would: by its words, in the files.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;

use klog_support::sized;
use serde_json::Value;

use super::deployment::{Deployment, FORMATS, Files, Format, MIN_ISR, REPLICAS, UNCLEAN, answer};

/// The lines of a file. An addition joins the line before it, so that the numbers stay valid.
type Lines = Vec<String>;

/// Replaces the value that follows `name` in a line, after `start`.
fn replace_value(line: &mut String, start: &str, name: &str, value: &str) {
    let from = line.find(start).unwrap();
    let end_of_name = from + line[from..].find(name).unwrap() + name.len();
    let rest = line[end_of_name..].trim_start_matches(['"', '=', ':', ' ', ',']);
    let rest = rest.trim_start_matches("value: ");

    let begin = line.len() - rest.len();
    let end = begin + rest.find([' ', ';', ',', '}', '\n']).unwrap_or(rest.len());
    assert_ne!(&line[begin..end], value, "the advice asks for what is there: {line}");
    line.replace_range(begin..end, value);
}

/// Adds a line below the first one from `index` on that ends with `opener`.
fn add_below(lines: &mut Lines, index: usize, opener: &str, added: &str) {
    let opens =
        |line: &&mut String| line.lines().next().is_some_and(|first| first.ends_with(opener));
    let line = lines[index..].iter_mut().find(opens).unwrap();
    assert!(!line.contains(added), "the advice asks twice for {added}");
    write!(line, "\n{added}").unwrap();
}

fn set(lines: &mut Lines, index: Option<usize>, owner: &str, action: &str, format: Format) {
    let (name, rest) = action.split_once('=').unwrap();
    let value = rest.split([' ', ',']).next().unwrap();
    let Some(index) = index else { return lines.push(format!("{name}={value}")) };

    if rest.contains("the command that creates") {
        replace_value(&mut lines[index], &format!("--topic {owner}"), name, value);
    } else if lines[index].lines().next().unwrap().contains(name) {
        replace_value(&mut lines[index], "", name, value);
    } else if rest.contains("in spec.kafka.config") {
        write!(lines[index], "\n      {name}: {value}").unwrap();
    } else if rest.contains("server_properties") {
        add_below(lines, index, "<<E", &format!("{name}={value}"));
    } else if format == Format::StatefulSet {
        add_below(lines, index, "env:", &format!("        - {{name: {name}, value: {value}}}"));
    } else {
        assert!(rest.contains("in the environment of"), "{action}");
        add_below(lines, index, "environment:", &format!("      {name}: {value}"));
    }
}

/// Takes one step of the advice at one place.
fn follow(lines: &mut Lines, index: Option<usize>, owner: &str, action: &str, old: &Deployment) {
    if let Some(setting) = action.strip_prefix("set ") {
        return set(lines, index, owner, setting, old.format);
    }

    let index = index.unwrap();
    let words: Vec<&str> = action.split(' ').collect();
    match words[..] {
        ["upgrade", "to", "Kafka", "4.1", ..] => {
            let is_confluent = old.format == Format::Confluent;
            let start = lines[index].rfind([':', '=']).unwrap();
            let (before, version) = lines[index].split_at(start);
            let version = version.trim_matches(|c: char| !c.is_ascii_digit());
            let new = lines[index][start..]
                .replace(version, if is_confluent { "8.1.0" } else { "4.1.0" });
            lines[index] = format!("{before}{new}");
        }
        ["mount", "a", "named", "volume", "at", path, ..] => {
            add_below(lines, index, "volumes:", &format!("      - {owner}:{path}"));
        }
        ["mount", "a", "claim", _, _, "at", path, ..] => {
            let mount = format!("        - {{name: data, mountPath: {path}}}");
            add_below(lines, index, "volumeMounts:", &mount);
        }
        // The brokers of Compose are copied once they have all been edited.
        ["raise", .., "to", _, _, _, _] if lines[1] == "services:" => {}
        ["raise", "the", "number", "of", "brokers", "from", from, "to", to, ..] => {
            let line = lines[index..].iter_mut().find(|line| line.ends_with(&format!(" {from}")));
            let line = line.unwrap();
            *line = line.replace(from, to);
        }
        _ => panic!("this cannot be followed: {action}"),
    }
}

fn is_for_old_cluster(change: &Value) -> bool {
    let action = change["action"].as_str().unwrap();
    ["if the nodes have data", "run `kafka-features.sh"]
        .iter()
        .any(|start| action.starts_with(start))
}

fn with_advice(old: &Deployment, changes: &[Value]) -> Files {
    let split = |(name, text): (String, String)| (name, text.lines().map(String::from).collect());
    let mut files: BTreeMap<String, Lines> = old.files().into_iter().map(split).collect();
    // A new cluster has no data to keep, and gets the ELR by itself.
    for change in changes.iter().filter(|change| !is_for_old_cluster(change)) {
        for target in change["targets"].as_array().unwrap_or_else(|| panic!("no place: {change}")) {
            let place = target["place"].as_str().unwrap();
            let (file, line) = place.split_once(": line ").unwrap_or((place, ""));
            let index = line.parse::<usize>().ok().map(|number| number - 1);

            let (owner, action) = (target["owner"].as_str(), change["action"].as_str());
            follow(files.get_mut(file).unwrap(), index, owner.unwrap(), action.unwrap(), old);
        }
    }

    let mut files: Files =
        files.into_iter().map(|(name, lines)| (name, lines.join("\n") + "\n")).collect();
    let wants_more =
        changes.iter().any(|change| change["action"].as_str().unwrap().starts_with("raise"));
    if let Some(text) = files.get_mut("compose.yaml").filter(|_| wants_more) {
        let last = format!("kafka-{}", old.brokers);
        let broker = text[text.find(&format!("  {last}:\n")).unwrap()..].to_owned();
        for id in old.brokers + 1..=3 {
            let copy =
                broker.replace(&format!("NODE_ID: {}", old.brokers), &format!("NODE_ID: {id}"));
            *text += &copy.replace(&last, &format!("kafka-{id}"));
        }
    }
    files
}

/// A description and a log show a running cluster, so the advice is followed there.
fn with_advice_in_cluster(old: &Deployment, changes: &[Value]) -> Files {
    let mut new = old.clone();
    for change in changes.iter().filter(|change| !is_for_old_cluster(change)) {
        let action = change["action"].as_str().unwrap();
        if action.starts_with("upgrade to Kafka 4.1") {
            new.release = "4.1.0";
            continue;
        }

        let (name, rest) = action.strip_prefix("set ").unwrap().split_once('=').unwrap();
        let value = ["2", "3", "false"].into_iter().find(|value| rest.starts_with(value)).unwrap();
        let names = Deployment::safe(old.format).settings.into_keys();
        let owners = change["targets"].as_array().unwrap().iter().map(|target| &target["owner"]);
        if old.format == Format::Log {
            assert_eq!(owners.count(), old.brokers, "{action}");
            new.settings.insert(names.into_iter().find(|known| *known == name).unwrap(), value);
            continue;
        }

        let name = [REPLICAS, MIN_ISR, UNCLEAN].into_iter().find(|known| known.ends_with(name));
        for owner in owners {
            let (_, own) = new.topics.iter_mut().find(|(topic, _)| owner == topic).unwrap();
            own.insert(name.unwrap(), value);
        }
    }
    new.files()
}

fn assert_advice_gives_safe(seeds: Range<u64>) {
    for (seed, format) in seeds.flat_map(|seed| FORMATS.map(|format| (seed, format))) {
        let old = Deployment::random(format, seed);
        let first = answer(&old.files());
        let verdict = first["verdict"].as_str().unwrap_or_else(|| panic!("refused: {old:?}"));
        assert_eq!(verdict == "safe", old.is_safe(), "seed {seed}: {old:?}: {}", first["answer"]);

        // The remedy of an outage is only the most urgent part of the advice.
        let mut changes = first["changes"].as_array().unwrap().clone();
        changes.retain(|change| !change["action"].as_str().unwrap().starts_with("lower min."));
        let files = match format {
            Format::Description | Format::Log => with_advice_in_cluster(&old, &changes),
            _ => with_advice(&old, &changes),
        };

        let second = answer(&files);
        let texts: String = files.into_values().collect();
        assert_eq!(
            second["verdict"], "safe",
            "seed {seed}: {changes:#?}\n{texts}{}",
            second["answer"]
        );
    }
}

#[test]
#[ignore = "slow"]
fn the_advice_makes_a_deployment_safe() {
    assert_advice_gives_safe(0..1);
}

#[test]
#[ignore = "slow"]
fn the_advice_makes_many_deployments_safe() {
    assert_advice_gives_safe(1..12);
}

#[test]
#[ignore = "slow"]
fn a_file_as_people_save_it_gets_the_answer_of_a_clean_one() {
    let ways: [fn(&str) -> Vec<u8>; 5] = [
        |text| text.replace('\n', "\r\n").into(),
        |text| format!("\u{feff}{text}").into(),
        |text| text.trim_end().into(),
        |text| text.replace("E\n", "E\r").replace('\n', " \n").replace('\r', "\n").into(),
        |text| {
            let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            text.encode_utf16().flat_map(u16::to_le_bytes).collect()
        },
    ];
    for format in FORMATS {
        let deployments = [Deployment::safe(format), Deployment::random(format, 0)];
        for files in deployments.iter().take(sized(1, 2)).map(Deployment::files) {
            let clean = answer(&files);
            for (number, way) in ways.iter().enumerate() {
                let saved = files.iter().map(|(name, text)| (name.clone(), way(text))).collect();
                assert_eq!(answer(&saved), clean, "{format:?} in way {number}");
            }
        }
    }
}
