//! Alters a JSON value in one place at a time, to test that a comparison notices.

use serde_json::Value;

/// A kind of corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// A value is changed: a number is incremented (255 is decremented), a string is replaced, a
    /// boolean is negated, or null becomes 0.
    Flipped,
    /// A field or an array item is removed.
    Dropped,
    /// An array item is repeated.
    Duplicated,
    /// An array item is swapped with the next.
    Reordered,
}

/// A JSON value that differs from the original in one location.
#[derive(Clone, Debug, PartialEq)]
pub struct Corruption {
    /// The location, as a JSON pointer.
    pub at: String,
    /// What was done there.
    pub change: Change,
    /// The whole value after the change.
    pub value: Value,
}

/// Strings that occur as enum values in traces.
const ENUM_VALUES: [&str; 11] = [
    "up",
    "crashed",
    "power-lost",
    "none",
    "leader",
    "follower",
    "active",
    "fenced",
    "open",
    "broken",
    "all",
];

/// Returns every corruption of `root`: one for each location and each [`Change`] that applies
/// there. A string is replaced in turn by each enum value that occurs in traces.
pub fn value_corruptions(root: &Value) -> Vec<Corruption> {
    let mut pointers = Vec::new();
    collect_pointers(root, String::new(), &mut pointers);

    let mut corruptions = Vec::new();
    for at in pointers {
        let found = root.pointer(&at).expect("a collected pointer");
        for other in replacements(found) {
            let mut value = root.clone();
            *value.pointer_mut(&at).expect("a collected pointer") = other;
            corruptions.push(Corruption { at: at.clone(), change: Change::Flipped, value });
        }

        let Some((parent, name)) = at.rsplit_once('/') else { continue };
        for change in [Change::Dropped, Change::Duplicated, Change::Reordered] {
            let mut value = root.clone();
            edit_container(value.pointer_mut(parent).expect("the parent exists"), name, change);
            if value != *root {
                corruptions.push(Corruption { at: at.clone(), change, value });
            }
        }
    }
    corruptions
}

/// Collects the JSON pointers of a value and everything in it, children first.
fn collect_pointers(value: &Value, at: String, pointers: &mut Vec<String>) {
    match value {
        Value::Array(items) => {
            for (n, item) in items.iter().enumerate() {
                collect_pointers(item, format!("{at}/{n}"), pointers);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                collect_pointers(field, format!("{at}/{name}"), pointers);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
    pointers.push(at);
}

fn replacements(value: &Value) -> Vec<Value> {
    match value {
        Value::Number(number) => {
            let old = number.as_i64().expect("a small number");
            vec![Value::from(if old == 255 { 254 } else { old + 1 })]
        }
        Value::String(word) => {
            let replacements = ENUM_VALUES.iter().filter(|other| *other != word);
            replacements.copied().map(Value::from).collect()
        }
        Value::Null => vec![Value::from(0)],
        Value::Bool(old) => vec![Value::from(!old)],
        Value::Array(_) | Value::Object(_) => Vec::new(),
    }
}

/// Changes an array item or removes a field. Does nothing if the change does not apply.
fn edit_container(parent: &mut Value, name: &str, change: Change) {
    match (parent, change) {
        (Value::Object(fields), Change::Dropped) => drop(fields.remove(name)),
        (Value::Array(items), _) => {
            let index: usize = name.parse().expect("an array index");
            match change {
                Change::Dropped => drop(items.remove(index)),
                Change::Duplicated => items.insert(index, items[index].clone()),
                Change::Reordered if index + 1 < items.len() => items.swap(index, index + 1),
                _ => {}
            }
        }
        _ => {}
    }
}
