//! The identity of a search, which keeps it from resuming the checkpoint of a different one.
//!
//! A checkpoint's manifest stores it in one line, as `identity NAME VALUE; NAME VALUE; ...`.

use std::fmt;

use klog_trace::Elections;
use levelwise::ResumeError;

use crate::job::Subject;

/// Name-value pairs: every parameter that affects the result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity(Vec<(String, String)>);

/// The key of the identity's line in a checkpoint's manifest.
const LINE: &str = "identity";
const SEPARATOR: &str = "; ";

impl Identity {
    /// The name of the hash of the model's sources. A resumed search visits only the states that
    /// were saved, so it would not notice a step that has been added since.
    pub const MODEL: &str = "model";

    /// The identity of a search for one property, or for all of them.
    pub fn of(subject: &Subject, property: Option<&str>, symmetry: bool) -> Self {
        let faults = subject.faults.join(", ");
        let parts = [
            (Self::MODEL, env!("KLOG_MODEL_HASH")),
            ("scenario", &subject.scenario),
            ("protocol", &subject.protocol),
            ("faults", if faults.is_empty() { "none" } else { &faults }),
            ("property", property.unwrap_or("all")),
            ("symmetry", if symmetry { "yes" } else { "no" }),
        ];
        let mut parts = Vec::from(parts.map(|(name, value)| (name.to_owned(), value.to_owned())));

        if let Some(total) = subject.failures {
            parts.push(("failures".to_owned(), total.to_string()));
        }
        if let Some(most) = subject.wrong_disks {
            parts.push(("wrong_disks".to_owned(), most.to_string()));
        }
        if !subject.elections.are_usual() {
            let Elections { kept_starts, forced, .. } = subject.elections;
            let elections = format!("{kept_starts} kept starts, {forced} forced");
            parts.push(("elections".to_owned(), elections));
        }

        let bounds = serde_json::to_value(&subject.bounds).expect("bounds are plain data");
        for (name, value) in bounds.as_object().into_iter().flatten() {
            parts.push((name.clone(), value.to_string().replace('"', "")));
        }
        Self(parts)
    }

    /// Narrows an identity mismatch to the first parameter that differs. Other errors pass through.
    pub fn explain(&self, error: ResumeError) -> ResumeError {
        match error {
            ResumeError::Foreign { file, what, expected, got } if what == LINE => {
                let (what, expected, got) =
                    self.first_difference(&got).unwrap_or((what, expected, got));
                ResumeError::Foreign { file, what, expected, got }
            }
            other => other,
        }
    }

    /// The first parameter that differs from a manifest line: name, our value, the line's value.
    fn first_difference(&self, line: &str) -> Option<(String, String, String)> {
        let text = line.strip_prefix(LINE)?.trim_start();
        let stored_parts: Vec<_> =
            text.split(SEPARATOR).filter_map(|part| part.split_once(' ')).collect();
        let stored_value = |name: &str| {
            let (_, value) = stored_parts.iter().find(|(known, _)| *known == name)?;
            Some(*value)
        };
        self.0.iter().find_map(|(name, ours)| {
            let stored = stored_value(name).unwrap_or("nothing");
            (stored != ours).then(|| (name.clone(), ours.clone(), stored.to_owned()))
        })
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> =
            self.0.iter().map(|(name, value)| format!("{name} {value}")).collect();
        f.write_str(&parts.join(SEPARATOR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario;

    fn identity() -> Identity {
        let bounds = scenario::by_name("one-crash").expect("a scenario").bounds;
        let subject = Subject {
            scenario: "one-crash".to_owned(),
            protocol: "klog".to_owned(),
            faults: vec!["truncate-to-hw".to_owned()],
            added: Vec::new(),
            bounds,
            failures: None,
            wrong_disks: None,
            elections: Elections::USUAL,
        };
        Identity::of(&subject, None, false)
    }

    /// Explains a mismatch with this line of a manifest. Returns the parameter, our value, and the
    /// line's.
    fn differing(there: &str) -> (String, String, String) {
        let foreign = ResumeError::Foreign {
            file: "kept/manifest".into(),
            what: LINE.to_owned(),
            expected: format!("{LINE} {}", identity()),
            got: there.to_owned(),
        };
        match identity().explain(foreign) {
            ResumeError::Foreign { what, expected, got, .. } => (what, expected, got),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_mismatch_names_the_parameter() {
        let parts = identity().0;
        let names: Vec<&str> = parts.iter().map(|(name, _)| name.as_str()).collect();
        for name in ["model", "protocol", "faults", "brokers", "power_losses", "interleaving"] {
            assert!(names.contains(&name), "{name} is missing");
        }
        for (n, (name, value)) in parts.iter().enumerate() {
            // A checkpoint has another value for this parameter.
            let mut other = parts.clone();
            other[n].1 = "another".to_owned();
            let expected = (name.clone(), value.clone(), "another".to_owned());
            assert_eq!(differing(&format!("{LINE} {}", Identity(other.clone()))), expected);

            // A checkpoint lacks the parameter.
            other.remove(n);
            let expected = (name.clone(), value.clone(), "nothing".to_owned());
            assert_eq!(differing(&format!("{LINE} {}", Identity(other))), expected);
        }
    }

    #[test]
    fn an_identity_needs_no_escaping() {
        let text = identity().to_string();
        assert_eq!(text.escape_default().to_string(), text);
    }

    #[test]
    fn an_unknown_line_is_reported_in_full() {
        let whole = format!("{LINE} {}", identity());
        let differs = differing("seed 7");
        assert_eq!(differs, (LINE.to_owned(), whole, "seed 7".to_owned()));
        let other = ResumeError::Unnamed;
        assert_eq!(identity().explain(other.clone()), other);
    }
}
