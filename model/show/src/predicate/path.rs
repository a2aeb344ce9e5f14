//! Paths to the fields of a state, resolved against the JSON schema of its types at parse time.
//!
//! A path such as `b1.log[0].value` begins with a *root*: a broker, the controller, or the ghost
//! state, which has no prefix. Resolving turns the written segments into [`Step`]s, which
//! [`lookup`] later follows through the serialized form of a state. Serde leaves out a field that
//! has its default value, so a path also remembers that default, as `unset`.

use std::sync::LazyLock;

use klog_trace::action::Node;
use klog_trace::usage::spelled;
use klog_trace::{BrokerView, ControllerView, Ghost, Role, World};
use schemars::schema_for;
use serde_json::Value as Json;

use super::Value;
use super::lookup::{Step, lookup};
use super::parse::{any_of, suggestions};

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
}

/// Why a path cannot be resolved.
#[derive(Debug)]
pub struct PathError {
    /// The byte offset of the segment that is wrong.
    pub at: usize,
    pub message: String,
    /// Similar known names.
    pub suggestions: Vec<String>,
}

impl Segment<'_> {
    fn error(&self, message: String, suggestions: Vec<String>) -> PathError {
        PathError { at: self.at, message, suggestions }
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Root {
    /// The broker with this id. `None` stands for the variable of `some broker` or `all broker`.
    Broker(Option<Node>),
    Controller,
    Ghost,
}

#[derive(Clone, Debug)]
enum Accessor {
    /// A serialized field.
    Field { steps: Vec<Step>, unset: Value },
    /// One of [`COMPUTED`].
    Computed(Getter),
}

type Getter = fn(Node, &BrokerView) -> Value;

/// A resolved path.
#[derive(Clone, Debug)]
pub struct Path {
    root: Root,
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
    /// Resolves a non-empty path. Within a quantifier, a bare field name refers to the bound
    /// broker.
    pub fn of(segments: &[Segment<'_>], quantified: bool) -> Result<Self, PathError> {
        let (first, rest) = segments.split_first().expect("a path has a part");
        let Name::Word(word) = first.name else {
            return Err(first.error("a path begins with a name".into(), Vec::new()));
        };
        if let Some(id) = broker(word) {
            return Self::below(Root::Broker(Some(id)), rest);
        }

        let word = &respelled(word, &root_names(quantified))[..];
        if word == "controller" {
            return Self::below(Root::Controller, rest);
        }
        // A bare field has no segment for its root, so all segments are passed on. A field of the
        // bound broker takes precedence over one of the ghost state.
        if quantified && field_names(Root::Broker(None)).iter().any(|name| name == word) {
            return Self::below(Root::Broker(None), segments);
        }
        if Schema::ghost().field(word).is_some() {
            return Self::below(Root::Ghost, segments);
        }

        // The path is invalid. If `hw` was written for `b1.hw`, say, suggest that.
        let qualified = qualified(word);
        if !qualified.is_empty() {
            return Err(first.error(format!("`{word}` must be qualified"), qualified));
        }
        let names = root_names(quantified);
        Err(first.error(format!("unknown name `{word}`"), suggestions(word, &names)))
    }

    /// Resolves the segments that follow a root, such as `log[0].value` after `b1`.
    fn below(root: Root, segments: &[Segment<'_>]) -> Result<Self, PathError> {
        // A broker's shorthand fields are not in the schema.
        if let Some((first, rest)) = segments.split_first()
            && let (Root::Broker(_), Name::Word(word)) = (root, first.name)
            && let Some((_, ty, getter)) =
                COMPUTED.iter().find(|(name, ..)| spelled(abbreviated(word), [*name]).is_some())
        {
            return match rest.first() {
                Some(segment) => Err(segment.error(format!("`{word}` has no fields"), Vec::new())),
                None => Ok(Self { root, accessor: Accessor::Computed(*getter), ty: ty.clone() }),
            };
        }

        // Walk down the schema, one segment at a time. The first field may be short for a longer
        // path, as `isr` is for `image.isr`, so the root resolves that one.
        let mut resolver =
            Resolver { schema: Some(root.schema()), steps: Vec::new(), unset: Value::None };
        for segment in segments {
            let is_first = resolver.steps.is_empty();
            let outcome = match segment.name {
                Name::Word(word) if is_first => {
                    root.enter(&mut resolver, &respelled(word, &field_names(root)))
                }
                Name::Word(word) => resolver.field(word),
                Name::Index(index) => resolver.index(index),
            };
            outcome.map_err(|(message, suggestions)| segment.error(message, suggestions))?;
        }

        let ty = match resolver.schema {
            Some(schema) => schema.ty(),
            // The path ends in `.len`.
            None => Type::Number,
        };
        Ok(Self {
            root,
            accessor: Accessor::Field { steps: resolver.steps, unset: resolver.unset },
            ty,
        })
    }

    /// Whether the path is a bare field, of the broker that a quantifier binds.
    pub fn is_of_bound_broker(&self) -> bool {
        matches!(self.root, Root::Broker(None))
    }

    /// Whether the path leads into this stored field of a broker, or is a broker's whole state.
    pub fn covers_broker_field(&self, field: &str) -> bool {
        let (Root::Broker(_), Accessor::Field { steps, .. }) = (self.root, &self.accessor) else {
            return false;
        };
        steps.first().is_none_or(|step| matches!(step, Step::Field(name) if name == field))
    }

    /// Returns the path's value in a state. `bound_broker` is the broker bound by the innermost
    /// quantifier.
    pub fn value<W: World>(&self, world: &W, bound_broker: Option<Node>) -> Value {
        let Root::Broker(named) = self.root else {
            let Accessor::Field { steps, unset } = &self.accessor else { return Value::None };
            return match self.root {
                Root::Controller => lookup(world.controller(), steps, unset),
                _ => lookup(world.ghost(), steps, unset),
            };
        };

        let existing = named.or(bound_broker).filter(|id| *id <= world.brokers());
        let Some(id) = existing else { return Value::None };
        match &self.accessor {
            Accessor::Field { steps, unset } => lookup(world.broker(id), steps, unset),
            Accessor::Computed(getter) => getter(id, world.broker(id)),
        }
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
        names.extend(field_names(Root::Broker(None)));
    }
    names
}

/// The qualified paths that a bare field name could mean.
fn qualified(word: &str) -> Vec<String> {
    let all = [("b1", Root::Broker(None)), ("controller", Root::Controller)];
    let have =
        all.into_iter().filter(|(_, root)| field_names(*root).iter().any(|name| name == word));
    have.map(|(owner, _)| format!("{owner}.{word}")).collect()
}

/// Every field name that can follow `root`, the start of a path, such as `b1` or `controller`.
pub fn field_names(root: Root) -> Vec<String> {
    let mut names = root.schema().fields();
    if let Some(inner) = root.inner() {
        names.extend(root.schema().field(inner).expect("it is a field").fields());
    }
    match root {
        Root::Broker(_) => names.extend(COMPUTED.iter().map(|(name, ..)| (*name).to_owned())),
        Root::Controller => names.push("epoch".into()),
        Root::Ghost => {}
    }
    names.sort();
    names.dedup();
    names
}

impl Root {
    fn schema(self) -> Schema {
        match self {
            Self::Broker(_) => Schema::broker(),
            Self::Controller => Schema::controller(),
            Self::Ghost => Schema::ghost(),
        }
    }

    /// Returns the field that a path may omit after this root: `controller.isr` is short for
    /// `controller.image.isr`.
    fn inner(self) -> Option<&'static str> {
        match self {
            Self::Broker(_) => Some("role"),
            Self::Controller => Some("image"),
            Self::Ghost => None,
        }
    }

    /// Resolves the first field of a path, such as `hw` in `b1.hw`.
    fn enter(self, resolver: &mut Resolver, word: &str) -> Result<(), (String, Vec<String>)> {
        if let (Self::Controller, "epoch") = (self, word) {
            return self.enter(resolver, "leader_epoch");
        }
        if self.schema().field(word).is_none()
            && let Some(inner) = self.inner()
            && self.schema().field(inner).is_some_and(|schema| schema.field(word).is_some())
        {
            resolver.field(inner)?;
        }

        resolver.field(word).map_err(|_| {
            let elsewhere = qualified(word);
            if elsewhere.is_empty() {
                unknown(word, &field_names(self))
            } else {
                (format!("there is no `{word}` here"), elsewhere)
            }
        })
    }
}

/// A path being resolved. `schema` becomes `None` once the path has the segment `.len`.
struct Resolver {
    schema: Option<Schema>,
    steps: Vec<Step>,
    unset: Value,
}

impl Resolver {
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
                Type::None | Type::Word(_) | Type::Fields(_) => Value::None,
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
            (Self::None, _) | (_, Self::None) => true,
            (Self::List(one), Self::List(other)) => one.is_comparable_to(other),
            (Self::Word(one), Self::Word(other)) => one.iter().any(|word| other.contains(word)),
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }

    /// Describes the type for an error message.
    pub fn name(&self) -> String {
        match self {
            Self::None => "none".into(),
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
