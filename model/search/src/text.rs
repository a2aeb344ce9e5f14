//! Formats the report of a run, or parts of it, as plain text.

use std::fmt::Write as _;

use klog_trace::bounds::{Bounds, Budget, Clock, Elr, Flush, Interleaving, Metadata, Unclean};
use klog_trace::{Acks, Elections};

use crate::report::Cutoff;
pub use klog_trace::usage::{counted, thousands};

use crate::report::{Audit, Outcome, Report, Row, WalkFigures};
use crate::system::scope::{Scope, never_together};
use crate::{DISAGREEMENT, ModelPanic};

/// The protocol of a report as one word: the version, then `+fault` for each added fault.
pub fn protocol(report: &Report) -> String {
    let added = report.added.iter().map(|name| format!("+{name}"));
    std::iter::once(report.protocol.clone()).chain(added).collect()
}

/// Whether the state space was exhausted, or what ended the search.
pub fn verdict(report: &Report) -> String {
    ending(report) + if report.symmetry { ", up to symmetry" } else { "" }
}

/// Like [`verdict`], without the reductions.
pub fn ending(report: &Report) -> String {
    match report.bounded_by {
        None => "exhausted".into(),
        Some(Cutoff::Goal) => "ended at the goal".into(),
        Some(Cutoff::Violation) => "ended after a violation".into(),
        Some(Cutoff::Walks) => "bounded".into(),
        Some(by) => format!("bounded by {}", by.name()),
    }
}

/// Summarizes a run's findings in a few words.
pub fn findings(report: &Report) -> String {
    let length = |row: &Row| match row.steps {
        Some(steps) => format!("in {steps}"),
        None => "(no trace)".to_owned(),
    };
    let violated: Vec<_> =
        report.violated().map(|row| format!("{} {}", row.id, length(row))).collect();
    if !violated.is_empty() {
        return format!("VIOLATED {}", violated.join(", "));
    }

    let held = report.properties.iter().filter(|row| row.result == Outcome::Holds).count();
    let is_open = held == 0 || report.properties.iter().any(Row::is_open);
    match (is_open, report.loss().map(length)) {
        (true, None) => "no violation found".into(),
        (true, Some(length)) => format!("a record is LOST {length}; no violation found"),
        (false, None) => format!("all {held} properties hold"),
        (false, Some(length)) => format!("a record is LOST {length}, outside the guarantee"),
    }
}

/// Says whether a run meets its expectation. If a search stopped at a limit, a goal that it did not
/// find does not count as a mismatch.
pub fn status(report: &Report) -> &'static str {
    // The first test that applies decides. A contradiction counts even in an unfinished run. A run
    // that has reached its planned depth is not complete, so a goal that it has not found proves
    // nothing. Only in a complete run is such a goal a mismatch.
    let differs = |row: &Row| !row.as_expected() && row.result != Outcome::NotFound;
    if report.properties.iter().any(differs) {
        "NOT AS EXPECTED"
    } else if !report.as_far_as_asked() {
        "not finished"
    } else if !report.complete() {
        "bounded as planned"
    } else if report.as_expected() {
        "as expected"
    } else {
        "NOT AS EXPECTED"
    }
}

/// Summarizes in one line what a run explored and what it found.
pub fn brief(report: &Report) -> String {
    if let Some(walks) = &report.walks {
        let ending = ending(report);
        let findings = findings(report);
        return format!("{}: {ending}, {}; {findings}", report.scenario, walked(walks));
    }

    let states = thousands(report.unique);
    let outside = thousands(report.outside_claim);
    let level = if report.symbolic { String::new() } else { format!(" to level {}", report.depth) };
    format!(
        "{}: {}, {states} states{level}, {outside} of them outside the guarantee; {} \
         (within {})",
        report.scenario,
        verdict(report),
        findings(report),
        bounds_text(report),
    )
}

/// Aligns cells in columns; those in `right` are right-aligned.
pub fn align<const N: usize>(rows: &[[String; N]], right: &[usize]) -> String {
    let width =
        |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..N).map(width).collect();

    let mut text = String::new();
    for row in rows {
        let mut line = String::new();
        for (column, cell) in row.iter().enumerate() {
            let padding = " ".repeat(widths[column] - cell.chars().count());
            let _ = if right.contains(&column) {
                write!(line, "{padding}{cell}  ")
            } else {
                write!(line, "{cell}{padding}  ")
            };
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// The whole report of one run.
pub fn report(report: &Report) -> String {
    format!("{} under {}\n\n{}", report.scenario, protocol(report), details(report))
}

/// Every property and witness of a run, and all its counters.
pub fn details(report: &Report) -> String {
    let rows: Vec<[String; 4]> = report
        .properties
        .iter()
        .map(|row| {
            let unknown = row.result == Outcome::NotFound && !report.complete();
            let note = if unknown || row.as_expected() { "" } else { "NOT AS EXPECTED" };
            [row.kind.name().into(), row.id.into(), row_text(row, report.exhausted()), note.into()]
        })
        .collect();

    let mut text = align(&rows, &[]);
    text.push('\n');
    text += &statistics(report);
    if let Some(rate) = report.memo_hit_rate {
        let _ = writeln!(text, "memo hit rate of actor reactions: {:.3} %", rate * 100.0);
    }

    text += &notes(report);
    if report.properties.iter().all(|row| row.expected.is_none()) {
        text += "no result was expected: the suite has no run with these rules and bounds\n";
    }
    text
}

fn row_text(row: &Row, exhausted: bool) -> String {
    let where_found = match row.steps {
        Some(n) => format!(" at step {n}"),
        None if row.result == Outcome::Witnessed => String::new(),
        None => ", search for the shortest path not finished".into(),
    };
    match row.result {
        Outcome::Violated => format!("VIOLATED{where_found}"),
        Outcome::Witnessed => format!("witnessed{where_found}"),
        Outcome::Holds => "holds".into(),
        Outcome::NotFound if exhausted && row.is_open() => {
            "not found, but undecided: steps lead out of the bounds".into()
        }
        Outcome::NotFound if exhausted => "not found: it cannot happen here".into(),
        Outcome::NotFound => "not found so far".into(),
    }
}

/// Describes what was explored, within which bounds, and what was left out.
fn statistics(report: &Report) -> String {
    let mut taken = Vec::new();
    let mut never = Vec::new();
    for (&kind, &count) in &report.actions {
        if count == 0 {
            never.push(kind);
        } else if report.symbolic {
            // The symbolic engine's counts are only lower bounds.
            taken.push(kind.to_owned());
        } else {
            taken.push(format!("{kind} {}", thousands(count)));
        }
    }
    let taken = taken.join(", ");
    let never = if never.is_empty() { "none".into() } else { never.join(", ") };

    if report.walks.is_some() {
        let extent = extent(report);
        return format!("{extent}\nactions taken: {taken}\nnever taken: {never}\n");
    }

    let rejected =
        report.refused.iter().map(|(guard, count)| format!("{guard} {}", thousands(*count)));
    let rejected: Vec<String> = rejected.collect();
    format!(
        "{}\n\
         within: {}\n\
         left unexpanded: {}; outside the guarantee: {}; fingerprint collision probability at most \
         {:.1e}\n\
         actions taken: {}\n\
         never taken: {}\n\
         rejected by guard: {}\n",
        extent(report),
        bounds_text(report),
        report.boundary_cut.map_or_else(|| "not counted".into(), thousands),
        thousands(report.outside_claim),
        report.collision_probability,
        taken,
        never,
        if rejected.is_empty() { "not counted".into() } else { rejected.join(", ") },
    )
}

/// How a search ended and how large it was, in one line.
pub fn extent(report: &Report) -> String {
    let memory = match report.peak_rss_bytes {
        0 => String::new(),
        bytes => format!(", {} MiB", bytes >> 20),
    };

    if let Some(WalkFigures { walks, seed, .. }) = report.walks {
        let walks = counted(walks, "random walks");
        let steps = counted(report.generated, "steps");
        let seconds = report.seconds;
        return format!(
            "{}: {walks} with seed {seed}, {steps}, {seconds:.1} s{memory}",
            ending(report)
        );
    }

    let how = if report.symbolic {
        "by the symbolic engine".into()
    } else {
        format!("{} generated, depth {}", thousands(report.generated), report.depth)
    };
    format!(
        "{}: {} states{}, {how}, {:.1} s{memory}",
        ending(report),
        thousands(report.unique),
        if report.symmetry { " up to symmetry" } else { "" },
        report.seconds,
    )
}

/// Names the number of walks, and the largest sizes that they had.
pub fn walked(figures: &WalkFigures) -> String {
    format!(
        "{} with up to {}, min ISR {}, {} and {}",
        counted(figures.walks, "random walks"),
        counted(figures.brokers.into(), "brokers"),
        figures.min_isr,
        counted(figures.records.into(), "records"),
        counted(figures.failures.into(), "failures"),
    )
}

/// Returns one line for each of these that occurred: an audit, a spill to disk, a resume from a
/// checkpoint, and a panic.
pub fn notes(report: &Report) -> String {
    let mut text = String::new();
    let _ = match report.audit {
        None => Ok(()),
        Some(Audit::Same) => writeln!(text, "audit: the same with other fingerprints"),
        Some(Audit::Differs) => writeln!(text, "audit: NOT the same with other fingerprints"),
        Some(Audit::Cut) => writeln!(text, "audit: a search was bounded, so nothing is compared"),
    };
    if report.spilled_bytes > 0 {
        let _ = writeln!(text, "spilled to files: {} bytes", thousands(report.spilled_bytes));
    }
    if report.resumed_levels > 0 {
        let _ = writeln!(text, "resumed after level {} of a checkpoint", report.resumed_levels);
    }
    let _ = match &report.panic {
        None => Ok(()),
        Some(ModelPanic { message, .. }) if message.starts_with(DISAGREEMENT) => {
            writeln!(
                text,
                "check FAILED, because {message}; report this, and use --engine levelwise"
            )
        }
        Some(ModelPanic { message, path: steps }) => {
            let steps = path(steps);
            writeln!(
                text,
                "the model PANICKED: {message}; the path to the state being expanded:\n{steps}"
            )
        }
    };
    text
}

/// The bounds of a run in words.
pub fn bounds_text(report: &Report) -> String {
    scope(&report.scope())
}

/// Describes a search's bounds in words. If it has a total, single kinds are named only if they
/// are required or have a lower limit.
pub fn scope(scope: &Scope) -> String {
    let mut words = vec![budgets(scope)];
    if let Some(most @ 1..) = scope.wrong_disks {
        words.push(counted(most.into(), "wrong disks"));
    }

    let Elections { kept_starts, forced, .. } = scope.elections;
    if kept_starts != Elections::USUAL.kept_starts {
        words.push(counted(kept_starts.get().into(), "kept starts"));
    }
    if forced > 0 {
        words.push(counted(forced.into(), "forced elections"));
    }
    words.join(", ")
}

/// Describes the sizes and the failures of a search.
fn budgets(scope: &Scope) -> String {
    let Some(total) = scope.failures else { return within(&scope.bounds) };
    let mut words = vec![within(&scope.bounds.with_budgets(|_| 0)), any_failures(total)];
    // A search for retries or deletions keeps one failure of its total for each of those.
    if let Some(required) = required(scope) {
        words.push(format!("among them {required}"));
    }

    let unrestricted = Scope::each_kind(&scope.bounds, total);
    for kind in Budget::ALL {
        // This is how many failures of the kind a run may have, if it has no others.
        match scope.most(kind) {
            // Other searches have the runs with a retry or a deletion.
            0 if matches!(kind, Budget::Sends | Budget::Deletions) => {}
            // These settings rule the kind out anyway, as a slow clock rules out clock jumps.
            0 if unrestricted.never_spent().any(|never| never == kind) => {}
            // The total already says this.
            most if most == total => {}
            0 => words.push(format!("no {}", kind.label())),
            most => words.push(format!("at most {}", failures(most, kind))),
        }
    }
    words.join(", ")
}

/// Names the failures that are set aside in this search: "1 retry and 1 deletion".
pub fn required(scope: &Scope) -> Option<String> {
    let each: Vec<String> = scope.reserved().into_iter().map(|kind| failures(1, kind)).collect();
    (!each.is_empty()).then(|| each.join(" and "))
}

/// Names the kinds and the combinations of failures that none of these searches has, if any.
pub fn excluded(scopes: &[Scope]) -> Option<String> {
    let name = |kind| if kind == Budget::Sends { "retries" } else { Budget::label(kind) };
    let has_failures = scopes.iter().any(|scope| scope.failures > Some(0));
    let is_absent =
        |kind: &Budget| has_failures && scopes.iter().all(|scope| scope.most(*kind) == 0);

    let absent = Budget::ALL.into_iter().filter(is_absent).map(|kind| name(kind).to_owned());
    let pairs = never_together(scopes).into_iter().map(|pair| pair.map(name).join(" with "));
    let each: Vec<String> = absent.chain(pairs).collect();
    (!each.is_empty()).then(|| format!("Not searched: {}.", each.join("; ")))
}

/// Describes a total: "any 2 failures".
pub fn any_failures(total: u8) -> String {
    if total == 0 {
        "no failures".into()
    } else {
        format!("any {}", counted(total.into(), "failures"))
    }
}

/// Counts failures of one kind. Of the sends, only the retries are failures.
fn failures(count: u8, kind: Budget) -> String {
    match (kind, count) {
        (Budget::Sends, 1) => "1 retry".into(),
        (Budget::Sends, _) => format!("{count} retries"),
        _ => counted(count.into(), kind.label()),
    }
}

/// Describes the bounds in words, omitting budgets of zero. The min ISR is capped at the number of
/// brokers.
pub fn within(bounds: &Bounds) -> String {
    let acks: Vec<&str> = bounds.acks.iter().map(Acks::as_str).collect();
    let configured = if bounds.min_isr > bounds.replicas() {
        format!(" ({} configured)", bounds.min_isr)
    } else {
        String::new()
    };
    let min_isr = bounds.effective_min_isr();
    let mut words = vec![
        counted(bounds.brokers.into(), "brokers"),
        format!("min ISR {min_isr}{configured}"),
        counted(bounds.records.into(), "records"),
        format!("acks={}", acks.join(" or ")),
    ];
    let budgets = Budget::ALL.into_iter().filter(|budget| bounds.budget(*budget) > 0);
    words.extend(budgets.map(|budget| counted(bounds.budget(budget).into(), budget.label())));
    if bounds.spares > 0 {
        words.insert(1, format!("{} of them spare", bounds.spares));
    }
    if bounds.leader_epochs > 0 {
        words.push(counted(bounds.leader_epochs.into(), "leader epochs"));
    }

    let options = [
        (bounds.clock == Clock::Exact, "exact clock"),
        (bounds.flush == Flush::NoneOrAll, "power losses keep all records or none"),
        (bounds.elr == Elr::Off, "no ELR"),
        (bounds.unclean == Unclean::Allowed, "unclean elections"),
        (bounds.metadata == Metadata::OneByOne, "metadata one by one"),
        (bounds.interleaving == Interleaving::Full, "full interleaving"),
    ];
    for (is_set, name) in options {
        if is_set {
            words.push(name.to_owned());
        }
    }
    words.join(", ")
}

/// A path as numbered sentences.
pub fn path(sentences: &[String]) -> String {
    let numbered = sentences.iter().enumerate();
    let lines: Vec<String> =
        numbered.map(|(index, sentence)| format!("{:>4}  {sentence}", index + 1)).collect();
    lines.join("\n") + "\n"
}
