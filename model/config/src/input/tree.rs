//! A tree of values read from YAML, JSON or Terraform, each with its file and line.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use klog_settings::Secret;

use crate::sources::Stated;

pub const MAX_DEPTH: usize = 48;

/// The largest allowed [`Node::weight`], after aliases are expanded.
pub const MAX_WEIGHT: usize = 4_000_000;

const SIMPLIFY: &str = "write Kafka's settings in a simpler file";

#[derive(Clone, Debug)]
pub struct Place {
    pub file: Rc<str>,
    pub line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: line {}", self.file, self.line)
    }
}

pub type Map = BTreeMap<String, Node>;

#[derive(Debug)]
pub enum Value {
    Null,
    /// A string, number or boolean.
    Text(String),
    List(Vec<Node>),
    Map(Map),
    /// A value that could not be evaluated, with the error to report if it is needed.
    Unknown(String),
}

/// A value with its file and line. Clones share the value.
#[derive(Clone, Debug)]
pub struct Node {
    value: Rc<Value>,
    pub place: Place,
    /// Whether Terraform treats the value as a string, even if it looks like a number or boolean.
    pub is_string: bool,
    depth: usize,
    /// The size of the subtree: one unit for each value, and one for every 16 bytes of text.
    pub weight: usize,
}

impl Node {
    /// Creates a node. Fails if the value is too deep or too large to traverse.
    pub fn new(value: Value, place: Place) -> Result<Self, String> {
        let (children, bytes): (Vec<&Self>, usize) = match &value {
            Value::List(items) => (items.iter().collect(), 0),
            Value::Map(map) => (map.values().collect(), map.keys().map(String::len).sum()),
            Value::Text(text) => (Vec::new(), text.len()),
            Value::Null | Value::Unknown(_) => (Vec::new(), 0),
        };

        let depth = 1 + children.iter().map(|child| child.depth).max().unwrap_or(0);
        let own_weight = 1 + bytes / 16;
        let weight =
            children.iter().map(|child| child.weight).fold(own_weight, usize::saturating_add);
        check_limits(depth, weight, &place)?;

        Ok(Self { value: Rc::new(value), place, is_string: false, depth, weight })
    }

    pub fn unknown(why: String, place: Place) -> Self {
        Self { value: Rc::new(Value::Unknown(why)), place, is_string: false, depth: 1, weight: 1 }
    }

    pub fn into_string(self) -> Self {
        Self { is_string: true, ..self }
    }

    pub fn value(&self) -> &Value {
        &self.value
    }

    pub fn is_null(&self) -> bool {
        matches!(self.value(), Value::Null)
    }

    pub fn is_unknown(&self) -> bool {
        matches!(self.value(), Value::Unknown(_))
    }

    /// Whether a switch is anything but plainly off.
    pub fn may_be_true(&self) -> bool {
        !self.text().is_ok_and(|text| ["false", "no", "off"].contains(&&*text.to_lowercase()))
    }

    /// Whether this text, or a text in this list, contains `part`.
    pub fn mentions(&self, part: &str) -> bool {
        self.items().iter().any(|item| item.text().is_ok_and(|text| text.contains(part)))
    }

    /// Returns the items under this key, or none if the key is absent.
    pub fn list(&self, key: &str) -> impl Iterator<Item = &Self> + use<'_> {
        self.at(&[key]).into_iter().flat_map(Self::items)
    }

    /// Returns the value under these keys, unless it is null.
    pub fn at(&self, path: &[&str]) -> Option<&Self> {
        let found = path.iter().try_fold(self, |node, key| node.map().ok()?.get(*key));
        found.filter(|node| !node.is_null())
    }

    pub fn text_at(&self, path: &[&str]) -> Option<&str> {
        self.at(path)?.text().ok()
    }

    pub fn text(&self) -> Result<&str, String> {
        match self.value() {
            Value::Text(text) => Ok(text),
            _ => Err(self.expected("a single value")),
        }
    }

    pub fn map(&self) -> Result<&Map, String> {
        match self.value() {
            Value::Map(map) => Ok(map),
            _ => Err(self.expected("a map of names and values")),
        }
    }

    /// Returns the items of a list. Any other value counts as a list of one.
    pub fn items(&self) -> &[Self] {
        match self.value() {
            Value::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    /// Returns the entries of a map that are not null.
    pub fn pairs(&self) -> Result<Vec<(String, Stated)>, String> {
        let entries = self.map()?.iter().filter(|(_, node)| !node.is_null());
        Ok(entries.map(|(name, node)| (name.clone(), node.stated())).collect())
    }

    pub fn stated(&self) -> Stated {
        Stated { value: self.text().map(Secret::from), ..Stated::new("", &self.place.to_string()) }
    }

    /// Returns the error for a value that is not `what` was needed.
    fn expected(&self, what: &str) -> String {
        match self.value() {
            Value::Unknown(why) => why.clone(),
            _ => format!("{}: this is not {what}; write one", self.place),
        }
    }
}

/// Fails if a value is too deep or too large, so that no file can exhaust the stack or the memory.
pub fn check_limits(depth: usize, weight: usize, place: &Place) -> Result<(), String> {
    let excess = if depth > MAX_DEPTH {
        format!("it is nested over {MAX_DEPTH} levels deep, or refers to itself")
    } else if weight > MAX_WEIGHT {
        format!("it expands to over {} million values", MAX_WEIGHT / 1_000_000)
    } else {
        return Ok(());
    };
    Err(format!("{place}: {excess}; {SIMPLIFY}"))
}

/// Whether this is an error of [`check_limits`].
pub fn is_over_limit(why: &str) -> bool {
    why.ends_with(SIMPLIFY)
}
