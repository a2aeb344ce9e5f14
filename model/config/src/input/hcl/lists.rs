//! Terraform's functions of lists. They keep the length of a list whose items are not known, which
//! is enough to count a cluster's subnets.

use hcl_edit::expr::Expression;

use super::{Context, parsed, unknown};
use crate::input::tree::{Node, Place, Value};

impl Context<'_> {
    /// Returns the number of elements in a collection, even if their values are not known.
    pub fn length_of(&self, expression: &Expression) -> Result<usize, String> {
        let collection = self.eval(expression);
        match (collection.value(), expression) {
            (Value::List(items), _) => Ok(items.len()),
            // A set of unknown items has no value here, but one would not list an item twice.
            (Value::Unknown(why), Expression::FuncCall(call))
                if call.name.name.as_str() == "toset" =>
            {
                self.length_of(call.args.get(0).ok_or_else(|| why.clone())?)
            }
            _ => Ok(collection.map()?.len()),
        }
    }

    /// Returns `count` items whose values are not known.
    pub(super) fn placeholders(
        &self,
        count: usize,
        what: &str,
        place: &Place,
    ) -> Result<Vec<Node>, String> {
        self.spend(count, place)?;
        Ok(vec![Node::unknown(unknown(place, what), place.clone()); count])
    }

    /// Returns the items that a call gives, or `None` if it is no call of a function of lists.
    pub(super) fn list_call(
        &self,
        name: &str,
        arguments: &[Node],
        place: &Place,
    ) -> Result<Option<Vec<Node>>, String> {
        let items = match (name, arguments) {
            ("tolist" | "values", [collection]) => items(collection)?,
            ("keys", [map]) => strings(map.map()?.keys().map(String::as_str), place)?,
            ("concat", lists) => lists.iter().map(items).collect::<Result<Vec<_>, _>>()?.concat(),
            ("flatten", [list]) => flattened(list)?,
            ("split", [separator, text]) => strings(text.text()?.split(separator.text()?), place)?,
            ("range", [end]) => self.range(0, parsed(end)?, place)?,
            ("range", [start, end]) => self.range(parsed(start)?, parsed(end)?, place)?,
            ("slice", [list, start, end]) => self.slice(list, parsed(start)?, parsed(end)?)?,
            ("cidrsubnets", [_, sizes @ ..]) => {
                self.placeholders(sizes.len(), "a subnet", place)?
            }
            _ => return Ok(None),
        };
        self.spend(items.len(), place)?;
        Ok(Some(items))
    }

    fn range(&self, start: usize, end: usize, place: &Place) -> Result<Vec<Node>, String> {
        let count = end.checked_sub(start).ok_or_else(|| unknown(place, "a falling range"))?;
        self.spend(count, place)?;
        let number = |number: usize| Node::new(Value::Text(number.to_string()), place.clone());
        (start..end).map(number).collect()
    }

    fn slice(&self, list: &Node, start: usize, end: usize) -> Result<Vec<Node>, String> {
        let out_of_range = || unknown(&list.place, "a slice beyond its list");
        if list.is_unknown() {
            // Terraform refuses a slice that the list cannot fill, so the length is certain.
            let count = end.checked_sub(start).ok_or_else(out_of_range)?;
            return self.placeholders(count, "an item of this list", &list.place);
        }
        Ok(items(list)?.get(start..end).ok_or_else(out_of_range)?.to_vec())
    }
}

/// Returns the items of a list or a set, or the values of a map.
fn items(collection: &Node) -> Result<Vec<Node>, String> {
    match collection.value() {
        Value::List(items) => Ok(items.clone()),
        _ => Ok(collection.map()?.values().cloned().collect()),
    }
}

/// An unknown item may be a list of any length, so it leaves the result unknown.
fn flattened(node: &Node) -> Result<Vec<Node>, String> {
    match node.value() {
        Value::List(items) => {
            Ok(items.iter().map(flattened).collect::<Result<Vec<_>, _>>()?.concat())
        }
        Value::Unknown(why) => Err(why.clone()),
        _ => Ok(vec![node.clone()]),
    }
}

fn strings<'a>(texts: impl Iterator<Item = &'a str>, place: &Place) -> Result<Vec<Node>, String> {
    let string = |text: &str| Node::new(Value::Text(text.to_owned()), place.clone());
    texts.map(|text| Ok(string(text)?.into_string())).collect()
}
