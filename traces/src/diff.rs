//! A field-by-field comparison of two serializable values.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::Value;

/// One differing field: its path (`log[2].epoch`, `role.isr`), and both values as JSON text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The field's path.
    pub field: String,
    /// The first value; `(absent)` if there is none.
    pub left: String,
    /// The second value; `(absent)` if there is none.
    pub right: String,
}

/// Returns every field in which `left` and `right` differ. The result is sorted by path, regardless
/// of the features that `serde_json` was built with.
///
/// Two lists of different lengths count as one difference, and their elements are not compared.
pub fn diff<T: Serialize>(left: &T, right: &T) -> Vec<Difference> {
    let mut differences = Vec::new();
    let as_value = |v: &T| serde_json::to_value(v).expect("observations are plain data");
    walk("", &as_value(left), &as_value(right), &mut differences);
    differences
}

fn walk(path: &str, left: &Value, right: &Value, differences: &mut Vec<Difference>) {
    match (left, right) {
        _ if left == right => {}
        (Value::Object(left_fields), Value::Object(right_fields)) => {
            let keys: BTreeSet<_> = left_fields.keys().chain(right_fields.keys()).collect();
            for key in keys {
                let field = join(path, key);
                match (left_fields.get(key), right_fields.get(key)) {
                    (Some(left), Some(right)) => walk(&field, left, right, differences),
                    (left, right) => push(&field, &text(left), &text(right), differences),
                }
            }
        }
        (Value::Array(left_items), Value::Array(right_items))
            if left_items.len() == right_items.len() && left_items.iter().all(Value::is_object) =>
        {
            for (index, (left, right)) in left_items.iter().zip(right_items).enumerate() {
                walk(&format!("{path}[{index}]"), left, right, differences);
            }
        }
        _ => push(path, &left.to_string(), &right.to_string(), differences),
    }
}

fn text(value: Option<&Value>) -> String {
    match value {
        Some(value) => value.to_string(),
        None => "(absent)".into(),
    }
}

fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}

fn push(field: &str, left: &str, right: &str, differences: &mut Vec<Difference>) {
    differences.push(Difference { field: field.into(), left: left.into(), right: right.into() });
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn nested_fields_are_named_and_equal_ones_are_not() {
        let left = json!({"hw": 1, "role": {"is": "leader", "isr": [1, 2]}, "log": [[0, 1]]});
        let right = json!({"hw": 1, "role": {"is": "leader", "isr": [1]}, "log": [[0, 2]]});
        let rows = diff(&left, &right);
        let fields: Vec<_> = rows.iter().map(|r| r.field.as_str()).collect();
        assert_eq!(fields, ["log", "role.isr"]);
        assert_eq!((rows[1].left.as_str(), rows[1].right.as_str()), ("[1,2]", "[1]"));
        assert_eq!(diff(&left, &left), []);
    }

    #[test]
    fn a_field_on_one_side_only_is_a_difference() {
        let rows = diff(&json!({"a": 1}), &json!({"b": 2}));
        assert_eq!(rows.len(), 2);
        assert_eq!((rows[0].field.as_str(), rows[0].right.as_str()), ("a", "(absent)"));
    }
}
