//! Paths to the fields of a state, resolved against the JSON schema of its types at parse time.
//!
//! A path such as `b1.log[0].value` begins with a *root*: a broker, the controller, or the ghost
//! state, which has no prefix. Resolving turns the written segments into [`Step`]s, which
//! [`lookup`] later follows through the serialized form of a state. Serde leaves out a field that
//! has its default value, so a path also remembers that default, as `unset`.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use klog_trace::action::Node;
use klog_trace::usage::spelled;
use klog_trace::{BrokerView, ControllerView, Ghost, Role};
use schemars::schema_for;
use serde::Serialize;
use serde_json::Value as Json;

use super::Value;
use super::error::{Mistake, any_of, suggestions};
use super::lookup::{Step, lookup};

/// One segment of a path as written, with its byte offset.
#[derive(Clone, Copy, Debug)]
pub struct Segment<'t> {
    pub at: usize,
    pub name: Name<'t>,
}

#[derive(Clone, Copy, Debug)]
pub enum Name<'t> {
    /// The name of a field, a broker or the controller.
    Word(&'t str),
    Index(usize),
    /// An index that is an expression, with its number among those of the written path.
    Computed(usize),
}

#[derive(Clone, Copy, Debug)]
pub enum Root {
    Broker,
    Controller,
    Ghost,
}

#[derive(Clone, Debug)]
enum Accessor {
    /// A serialized field.
    Field { steps: Vec<Step>, unset: Value },
    /// One of [`COMPUTED`].
    Computed(&'static str, Getter),
}

type Getter = fn(Node, &BrokerView) -> Value;

/// A resolved path.
#[derive(Clone, Debug)]
pub struct Path {
    pub root: Root,
    accessor: Accessor,
    /// The type of the value that the path refers to.
    pub ty: Type,
}

/// Shorthand fields of a broker. Most are computed rather than stored in its state.
const COMPUTED: [(&str, Type, Getter); 7] = [
    // `hw` is an ordinary field. It is listed here because it is used often, and the general lookup
    // is several times slower.
    ("hw", Type::Number, |_, view| Value::Number(view.hw.into())),
    ("leo", Type::Number, |_, view| Value::Number(view.log.len() as i64)),
    ("epoch", Type::Number, |_, view| epoch(view)),
    ("leader_epoch", Type::Number, |_, view| epoch(view)),
    ("id", Type::Number, |id, _| Value::Number(id.into())),
    ("leads", Type::Bool, |_, view| Value::Bool(view.leads().is_some())),
    ("leader", Type::Number, |id, view| match view.role {
        Role::Leader { .. } => Value::Number(id.into()),
        Role::Follower { leader: Some(leader), .. } => Value::Number(leader.into()),
        Role::None | Role::Follower { leader: None, .. } => Value::None,
    }),
];

fn epoch(view: &BrokerView) -> Value {
    view.role.epoch().map_or(Value::None, |epoch| Value::Number(epoch.into()))
}

impl Path {
    /// Resolves the segments that follow a root, such as `log[0].value` after `b1`.
    pub fn below(root: Root, segments: &[Segment<'_>]) -> Result<Self, Mistake> {
        // A broker's shorthand fields are not in the schema.
        if let Some((first, rest)) = segments.split_first()
            && let (Root::Broker, Name::Word(word)) = (root, first.name)
            && let Some((name, ty, getter)) =
                COMPUTED.iter().find(|(name, ..)| spelled(abbreviated(word), [*name]).is_some())
        {
            return match rest.first() {
                Some(segment) => Err(Mistake::new(segment.at, format!("`{word}` has no fields"))),
                None => {
                    Ok(Self { root, accessor: Accessor::Computed(name, *getter), ty: ty.clone() })
                }
            };
        }

        // Walk down the schema, one segment at a time. The first field may be short for a longer
        // path, as `isr` is for `image.isr`, so the root resolves that one.
        let mut descent =
            Descent { schema: Some(root.schema()), steps: Vec::new(), unset: Value::None };
        for segment in segments {
            let is_first = descent.steps.is_empty();
            let outcome = match segment.name {
                Name::Word(word) if is_first => {
                    root.enter(&mut descent, &respelled(word, &field_names(root)))
                }
                Name::Word(word) => descent.field(word),
                Name::Index(index) => descent.index(index),
                Name::Computed(_) => descent.computed_index(),
            };
            outcome.map_err(|(message, suggestions)| Mistake {
                at: segment.at,
                message,
                suggestions,
            })?;
        }

        let ty = match descent.schema {
            Some(schema) => schema.ty(),
            // The path ends in `.len`.
            None => Type::Number,
        };
        Ok(Self {
            root,
            accessor: Accessor::Field { steps: descent.steps, unset: descent.unset },
            ty,
        })
    }

    /// Names the field that the path leads into, such as `broker.log`. An id is no field.
    pub fn field(&self) -> Option<String> {
        let name = match &self.accessor {
            Accessor::Computed(name, _) => Some(*name),
            Accessor::Field { steps, .. } => match &steps[..] {
                [Step::Field(inner), Step::Field(name), ..] if self.root.inner() == Some(inner) => {
                    Some(name.as_str())
                }
                [Step::Field(name), ..] => Some(name.as_str()),
                _ => None,
            },
        };
        let name = match name {
            Some("id") => return None,
            Some("leo") => Some("log"),
            Some("leader_epoch") => Some("epoch"),
            other => other,
        };

        let owner = match self.root {
            Root::Broker => Some("broker"),
            Root::Controller => Some("controller"),
            Root::Ghost => None,
        };
        Some(owner.into_iter().chain(name).collect::<Vec<_>>().join("."))
    }

    /// Returns the path's value in the view of its root, given the values of its computed indices.
    pub fn read<T: Serialize>(&self, view: &T, indices: &[usize]) -> Value {
        match &self.accessor {
            Accessor::Field { steps, unset } => lookup(view, steps, indices, unset),
            Accessor::Computed(..) => Value::None,
        }
    }

    /// Like [`Self::read`], for a path whose root is a broker.
    pub fn read_broker(&self, id: Node, view: &BrokerView, indices: &[usize]) -> Value {
        match &self.accessor {
            Accessor::Field { .. } => self.read(view, indices),
            Accessor::Computed(_, getter) => getter(id, view),
        }
    }
}

/// The fields whose value is a broker, or a list of brokers.
const NAMING_BROKERS: [&str; 6] =
    ["leader", "last_leader", "broker", "isr", "elr", "last_known_elr"];

/// Splits a path where it goes on through a broker, as `leader.hw` does after `leader`. If it does
/// not, the second part is empty.
pub fn split_after_broker<'s, 't>(
    root: Root,
    segments: &'s [Segment<'t>],
) -> (&'s [Segment<'t>], &'s [Segment<'t>]) {
    let mut last_field = "";
    for (position, segment) in segments.iter().enumerate() {
        let Name::Word(word) = segment.name else { continue };
        if spelled(abbreviated(last_field), NAMING_BROKERS).is_some()
            && Path::below(root, &segments[..position]).is_ok_and(|path| path.ty == Type::Number)
        {
            return segments.split_at(position);
        }
        last_field = word;
    }
    (segments, &[])
}

/// Whether the word is a field or a variant anywhere in a state.
pub fn is_known_word(word: &str) -> bool {
    static WORDS: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
        let mut words: BTreeSet<&str> = COMPUTED.iter().map(|(name, ..)| *name).collect();
        for schema in [&BROKER, &CONTROLLER, &GHOST] {
            add_words(schema, &mut words);
        }
        words
    });
    spelled(abbreviated(word), WORDS.iter().copied()).is_some()
}

/// Adds every key and string of a schema, which include its fields and variants.
fn add_words(schema: &'static Json, words: &mut BTreeSet<&'static str>) {
    match schema {
        Json::String(word) => words.extend([word.as_str()]),
        Json::Array(parts) => parts.iter().for_each(|part| add_words(part, words)),
        Json::Object(parts) => {
            words.extend(parts.keys().map(String::as_str));
            parts.values().for_each(|part| add_words(part, words));
        }
        _ => {}
    }
}

/// Returns the canonical spelling of `word` from `names`, or `word` itself if none matches.
fn respelled(word: &str, names: &[String]) -> String {
    let find = |word| spelled(word, names.iter().map(String::as_str));
    find(word).or_else(|| find(abbreviated(word))).unwrap_or(word).to_owned()
}

/// Kafka's full names of some fields, and ours.
const FULL_NAMES: [(&str, &str); 5] = [
    ("high_watermark", "hw"),
    ("log_end_offset", "leo"),
    ("log_start_offset", "log_start"),
    ("min_insync_replicas", "min_isr"),
    ("in_sync_replicas", "isr"),
];

fn abbreviated(word: &str) -> &str {
    let known = FULL_NAMES.iter().find(|(full, _)| spelled(word, [*full]).is_some());
    known.map_or(word, |(_, short)| short)
}

/// Parses a broker name: `b1` is 1.
pub fn broker(word: &str) -> Option<Node> {
    let id = word.strip_prefix('b')?.parse().ok()?;
    (id > 0).then_some(id)
}

/// Every name that a path can begin with.
pub fn root_names(quantified: bool) -> Vec<String> {
    let mut names = Schema::ghost().fields();
    names.extend(["b1".into(), "controller".into()]);
    if quantified {
        names.extend(field_names(Root::Broker));
    }
    names
}

/// The qualified paths that a bare field name could mean, with `broker` as the name of a broker.
pub fn qualified(word: &str, broker: &str) -> Vec<String> {
    let owners = [(broker, Root::Broker), ("controller", Root::Controller)];
    let having = owners.into_iter().filter(|(_, root)| root.has_field(word));
    having.map(|(owner, _)| format!("{owner}.{word}")).collect()
}

/// Every field name that can follow `root`, the start of a path, such as `b1` or `controller`.
pub fn field_names(root: Root) -> Vec<String> {
    let mut names = root.schema().fields();
    if let Some(inner) = root.inner() {
        names.extend(root.schema().field(inner).expect("it is a field").fields());
    }
    match root {
        Root::Broker => names.extend(COMPUTED.iter().map(|(name, ..)| (*name).to_owned())),
        Root::Controller => names.push("epoch".into()),
        Root::Ghost => {}
    }
    names.sort();
    names.dedup();
    names
}

impl Root {
    pub fn has_field(self, word: &str) -> bool {
        let names = field_names(self);
        names.contains(&respelled(word, &names))
    }

    fn schema(self) -> Schema {
        match self {
            Self::Broker => Schema::broker(),
            Self::Controller => Schema::controller(),
            Self::Ghost => Schema::ghost(),
        }
    }

    /// Returns the field that a path may omit after this root: `controller.isr` is short for
    /// `controller.image.isr`.
    fn inner(self) -> Option<&'static str> {
        match self {
            Self::Broker => Some("role"),
            Self::Controller => Some("image"),
            Self::Ghost => None,
        }
    }

    /// Resolves the first field of a path, such as `hw` in `b1.hw`.
    fn enter(self, descent: &mut Descent, word: &str) -> Result<(), (String, Vec<String>)> {
        if let (Self::Controller, "epoch") = (self, word) {
            return self.enter(descent, "leader_epoch");
        }
        if self.schema().field(word).is_none()
            && let Some(inner) = self.inner()
            && self.schema().field(inner).is_some_and(|schema| schema.field(word).is_some())
        {
            descent.field(inner)?;
        }

        descent.field(word).map_err(|_| {
            let elsewhere = qualified(word, "b1");
            if elsewhere.is_empty() {
                unknown(word, &field_names(self))
            } else {
                (format!("there is no `{word}` here"), elsewhere)
            }
        })
    }
}

/// A path being resolved. `schema` becomes `None` once the path has the segment `.len`.
struct Descent {
    schema: Option<Schema>,
    steps: Vec<Step>,
    unset: Value,
}

impl Descent {
    fn field(&mut self, word: &str) -> Result<(), (String, Vec<String>)> {
        let Some(schema) = &self.schema else { return Err(unknown(word, &[])) };
        let word = &respelled(word, &schema.fields())[..];
        // A record is serialized as a pair, so its fields `epoch` and `value` are indices.
        if let Some(index) = schema.pair_field(word) {
            return self.index(index);
        }

        // For an ordinary field, note the default that applies if serde leaves the field out.
        if let Some(next) = schema.field(word) {
            self.unset = match next.ty() {
                _ if next.is_optional() => Value::None,
                Type::Number => Value::Number(0),
                Type::Bool => Value::Bool(false),
                Type::List(_) => Value::List(Vec::new()),
                Type::None | Type::Any | Type::Word(_) | Type::Fields(_) => Value::None,
            };
            self.steps.push(Step::Field(word.into()));
            self.schema = Some(next);
            return Ok(());
        }

        // The only other name is the `len` of a list.
        let mut names = schema.fields();
        if matches!(schema.ty(), Type::List(_)) {
            if word == "len" {
                // A list that serde leaves out because it is empty has the length 0.
                let empty = self.unset == Value::List(Vec::new());
                self.unset = if empty { Value::Number(0) } else { Value::None };
                self.steps.push(Step::Len);
                self.schema = None;
                return Ok(());
            }
            names.extend(["len".into(), "[0]".into()]);
        }
        Err(unknown(word, &names))
    }

    fn index(&mut self, position: usize) -> Result<(), (String, Vec<String>)> {
        let next = self.schema.as_ref().and_then(|schema| schema.element(position));
        let next =
            next.ok_or_else(|| (format!("there is no element {position} here"), Vec::new()))?;
        self.steps.push(Step::Index(position));
        self.unset = Value::None;
        self.schema = Some(next);
        Ok(())
    }

    fn computed_index(&mut self) -> Result<(), (String, Vec<String>)> {
        // Only a list has an element at every index, and the same type at each.
        let next = self.schema.as_ref().and_then(|schema| schema.element(usize::MAX));
        let next = next.ok_or_else(|| ("only a list takes such an index".into(), Vec::new()))?;

        let earlier = self.steps.iter().filter(|step| matches!(step, Step::Computed(_))).count();
        self.steps.push(Step::Computed(earlier));
        self.unset = Value::None;
        self.schema = Some(next);
        Ok(())
    }
}

/// Builds the error for an unknown field. If no field has a similar name, the message lists them
/// all.
fn unknown(word: &str, names: &[String]) -> (String, Vec<String>) {
    let suggestions = suggestions(word, names);
    let message = match names {
        [] => format!("there is no `{word}` here: this has no fields"),
        _ if suggestions.is_empty() => {
            format!("there is no `{word}` here; expected one of {}", names.join(", "))
        }
        _ => format!("there is no `{word}` here"),
    };
    (message, suggestions)
}

/// The type of an operand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    /// The type of the literal `none`.
    None,
    /// A fact of a user's own replica, whose type shows only in a state.
    Any,
    Bool,
    Number,
    /// An enum with these variants.
    Word(Vec<String>),
    List(Box<Type>),
    /// A struct with these fields.
    Fields(Vec<String>),
}

impl Type {
    /// The variants of an enum, or of a list's element type.
    pub fn words(&self) -> &[String] {
        match self {
            Self::Word(words) => words,
            Self::List(element) => element.words(),
            _ => &[],
        }
    }

    /// Whether values of the two types can be equal.
    pub fn is_comparable_to(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::None | Self::Any, _) | (_, Self::None | Self::Any) => true,
            (Self::List(one), Self::List(other)) => one.is_comparable_to(other),
            (Self::Word(one), Self::Word(other)) => one.iter().any(|word| other.contains(word)),
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }

    /// Describes the type for an error message.
    pub fn name(&self) -> String {
        match self {
            Self::None => "none".into(),
            Self::Any => "a fact".into(),
            Self::Bool => "true or false".into(),
            Self::Number => "a number".into(),
            Self::Word(words) => any_of(words),
            Self::List(_) => "a list".into(),
            Self::Fields(_) => "a struct".into(),
        }
    }
}

/// Types that are serialized as pairs, and the names of their two fields.
const PAIRS: [(&str, [&str; 2]); 2] =
    [("Record", ["epoch", "value"]), ("EpochStart", ["epoch", "offset"])];

/// The JSON schema of one position in a state, flattened into its alternatives.
#[derive(Clone, Debug)]
struct Schema {
    root: &'static Json,
    /// Each alternative, with the names of its two fields if it is one of [`PAIRS`].
    alternatives: Vec<(&'static Json, &'static [&'static str])>,
}

static BROKER: LazyLock<Json> = LazyLock::new(|| schema_for!(BrokerView).to_value());
static CONTROLLER: LazyLock<Json> = LazyLock::new(|| schema_for!(ControllerView).to_value());
static GHOST: LazyLock<Json> = LazyLock::new(|| schema_for!(Ghost).to_value());

impl Schema {
    fn broker() -> Self {
        Self::union_of(&BROKER, [&*BROKER])
    }

    fn controller() -> Self {
        Self::union_of(&CONTROLLER, [&*CONTROLLER])
    }

    fn ghost() -> Self {
        Self::union_of(&GHOST, [&*GHOST])
    }

    /// `root` is the whole schema, in which references are looked up.
    fn union_of(root: &'static Json, schemas: impl IntoIterator<Item = &'static Json>) -> Self {
        let mut union = Self { root, alternatives: Vec::new() };
        for schema in schemas {
            union.add(schema, &[]);
        }
        union
    }

    /// Adds a schema, following `$ref` and expanding `anyOf` and `oneOf`.
    fn add(&mut self, schema: &'static Json, pair: &'static [&'static str]) {
        if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
            let pair = match PAIRS.iter().find(|(type_name, _)| *type_name == name) {
                Some((_, fields)) => fields,
                None => pair,
            };
            self.add(&self.root["$defs"][name], pair);
            return;
        }

        let alternatives = ["anyOf", "oneOf"].iter().filter_map(|key| schema[key].as_array());
        let mut alternatives = alternatives.flatten().peekable();
        if alternatives.peek().is_none() {
            self.alternatives.push((schema, pair));
        }
        alternatives.for_each(|schema| self.add(schema, pair));
    }

    fn fields(&self) -> Vec<String> {
        let objects =
            self.alternatives.iter().filter_map(|(schema, _)| schema["properties"].as_object());
        let mut names: Vec<String> = objects.flat_map(|all| all.keys().cloned()).collect();
        names.extend(
            self.alternatives.iter().flat_map(|(_, pair)| pair.iter().map(ToString::to_string)),
        );
        names.sort();
        names.dedup();
        names
    }

    fn field(&self, name: &str) -> Option<Self> {
        let schemas =
            self.alternatives.iter().filter_map(|(schema, _)| schema["properties"].get(name));
        Some(Self::union_of(self.root, schemas)).filter(|schema| !schema.alternatives.is_empty())
    }

    /// The index of a named field of one of [`PAIRS`].
    fn pair_field(&self, name: &str) -> Option<usize> {
        self.alternatives
            .iter()
            .find_map(|(_, pair)| pair.iter().position(|pair_field| *pair_field == name))
    }

    /// The schema of element `position`, if this is a list or a long enough tuple.
    fn element(&self, position: usize) -> Option<Self> {
        let element_of = |schema: &'static Json| match schema["prefixItems"].as_array() {
            Some(items) => items.get(position),
            None => schema.get("items"),
        };
        let schemas = self.alternatives.iter().filter_map(|(schema, _)| element_of(schema));
        Some(Self::union_of(self.root, schemas)).filter(|schema| !schema.alternatives.is_empty())
    }

    /// Whether the value may be null.
    fn is_optional(&self) -> bool {
        self.alternatives.iter().any(|(schema, _)| allows(schema, "null"))
    }

    fn ty(&self) -> Type {
        let any = |kind| self.alternatives.iter().any(|(schema, _)| allows(schema, kind));
        if any("object") {
            Type::Fields(self.fields())
        } else if any("array") {
            Type::List(Box::new(self.element(0).map_or(Type::None, |schema| schema.ty())))
        } else if any("integer") {
            Type::Number
        } else if any("boolean") {
            Type::Bool
        } else if any("string") {
            let words = self.alternatives.iter().flat_map(|(schema, _)| {
                let several = schema["enum"].as_array().into_iter().flatten();
                several.chain(schema.get("const")).filter_map(Json::as_str).map(str::to_owned)
            });
            Type::Word(words.collect())
        } else {
            Type::None
        }
    }
}

/// Whether a schema allows this JSON type.
fn allows(schema: &Json, kind: &str) -> bool {
    match &schema["type"] {
        Json::Array(kinds) => kinds.iter().any(|one| one == kind),
        one => one == kind,
    }
}
