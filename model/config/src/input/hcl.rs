//! Evaluates the expressions of a Terraform module, as far as its files determine their values.
//!
//! Any other expression becomes [`Value::Unknown`], which is an error only if its value is needed.
//!
//! Each step of an evaluation *spends* work, so that no module can keep the evaluator busy for
//! long.

mod lists;
mod references;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use hcl_edit::Span;
use hcl_edit::expr::{
    BinaryOp, BinaryOperator, Expression, ForExpr, FuncCall, ObjectKey, UnaryOperator,
};
use hcl_edit::structure::{Attribute, Block, Body};
use hcl_edit::template::{Element, Strip, Template};

use super::File;
use super::tree::{Map, Node, Place, Value, check_limits};
use crate::quoting::quoted;
pub use references::is_vpc_module;

pub const ONE_DEFINITION: &str = "keep one definition, because override files are not merged";

/// The units of work that evaluating any expression spends.
const WORK_PER_EXPRESSION: usize = 4;
/// An expression spends one more unit for this many bytes of its source.
const SOURCE_BYTES_PER_WORK: usize = 256;
/// A text that results from an expression spends one unit for this many bytes.
const TEXT_BYTES_PER_WORK: usize = 16;

/// A Terraform file, parsed.
pub struct Parsed {
    pub name: Rc<str>,
    pub body: Body,
    /// The byte offset of each line break.
    line_ends: Vec<usize>,
}

impl Parsed {
    pub fn new(file: &File) -> Result<Self, String> {
        let body =
            hcl_edit::parser::parse_body(&file.text).map_err(|error| syntax_error(file, &error))?;
        let line_ends = file.text.match_indices('\n').map(|(offset, _)| offset).collect();
        Ok(Self { name: file.name.as_str().into(), body, line_ends })
    }

    /// Returns the file and line in which a piece of syntax begins.
    pub fn place(&self, syntax: &impl Span) -> Place {
        let start = syntax.span().map_or(0, |span| span.start);
        let line = 1 + self.line_ends.partition_point(|end| *end < start);
        Place { file: Rc::clone(&self.name), line }
    }
}

/// Turns the parser's error into a message with a likely cause and a remedy.
fn syntax_error(File { name, text }: &File, error: &hcl_edit::parser::Error) -> String {
    let line = error.location().line();
    if error.message().contains("expected at most") {
        return format!("{name}: line {line}: too complex to read; nest it less deeply");
    }

    let cause = if error.message().contains("redefined") {
        "an argument is set twice".to_owned()
    } else if text.matches('{').count() > text.matches('}').count() {
        "a `{` is not closed".to_owned()
    } else {
        format!("at column {}", error.location().column())
    };

    // The parser reports an unclosed string at the start of the enclosing attribute.
    let has_odd_quotes = |content: &str| content.replace("\\\"", "").matches('"').count() % 2 == 1;
    let unclosed = (1..)
        .zip(text.lines())
        .find(|&(number, content)| number >= line && has_odd_quotes(content));
    let hint = match unclosed {
        Some((number, _)) => format!("check the quotes on line {number}, or "),
        None => String::new(),
    };

    format!("{name}: line {line}: not valid Terraform ({cause}); {hint}see `terraform validate`")
}

/// Expressions by the name that refers to them, such as `var.replicas`.
type Definitions<'a> = BTreeMap<String, (&'a Parsed, &'a Expression)>;

/// The definitions of a Terraform module, and the state of their evaluation.
#[derive(Default)]
pub struct Module<'a> {
    /// The values of the variables and locals.
    values: Definitions<'a>,
    /// The declared types of the variables.
    types: Definitions<'a>,
    /// The defaults of the variables with `nullable = false`, which replace a null.
    fallbacks: Definitions<'a>,
    /// The resources, data sources and modules, by their addresses.
    blocks: BTreeMap<String, (&'a Parsed, &'a Block)>,
    /// The variables and locals that have been evaluated, so that each is evaluated only once.
    evaluated: RefCell<Map>,
    /// Whether the current argument of `try` has referred to an element that does not exist.
    has_failed: Cell<bool>,
    /// The number of nested evaluations in progress.
    depth: Cell<usize>,
    /// The work done so far; see [`Context::spend`].
    work: Cell<usize>,
}

impl<'a> Module<'a> {
    pub fn new(files: &'a [Parsed]) -> Result<Self, String> {
        let mut module = Self::default();
        for file in files {
            module.add_definitions(file)?;
        }

        // Top-level attributes occur only in .tfvars files, where they set variables.
        for file in files {
            for attribute in file.body.attributes() {
                let name = format!("var.{}", attribute.key.as_str());
                module.values.insert(name, (file, &attribute.value));
            }
        }
        Ok(module)
    }

    /// Adds the blocks, locals and variables that a file defines.
    fn add_definitions(&mut self, file: &'a Parsed) -> Result<(), String> {
        for block in file.body.blocks() {
            if let Some(address) = references::address(block) {
                self.blocks.insert(address, (file, block));
            }
        }

        for local in file.body.get_blocks("locals").flat_map(|block| block.body.attributes()) {
            self.define(&format!("local.{}", local.key.as_str()), file, local)?;
        }

        for variable in file.body.get_blocks("variable") {
            let name = format!("var.{}", label(variable, 0));
            if let Some(declared) = variable.body.get_attribute("type") {
                self.types.insert(name.clone(), (file, &declared.value));
            }

            let Some(default) = variable.body.get_attribute("default") else { continue };
            let nullable = variable.body.get_attribute("nullable");
            if nullable.is_some_and(|nullable| nullable.value.as_bool() == Some(false)) {
                self.fallbacks.insert(name.clone(), (file, &default.value));
            }
            self.define(&name, file, default)?;
        }
        Ok(())
    }

    /// Gives a name the value of an attribute. Fails if the name already has a value.
    fn define(
        &mut self,
        name: &str,
        file: &'a Parsed,
        attribute: &'a Attribute,
    ) -> Result<(), String> {
        if self.values.insert(name.to_owned(), (file, &attribute.value)).is_some() {
            let place = file.place(attribute);
            return Err(format!("{place}: a second {}; {ONE_DEFINITION}", quoted(name)));
        }
        Ok(())
    }
}

/// Returns one of a block's labels, or an empty string if it has too few.
pub fn label(block: &Block, index: usize) -> &str {
    block.labels.get(index).map_or("", |label| label.as_str())
}

/// The scope in which an expression is evaluated.
#[derive(Clone)]
pub struct Context<'a> {
    pub module: &'a Module<'a>,
    pub file: &'a Parsed,
    /// Locally bound names, such as `each.key` or the variable of a `for`.
    pub bound: Map,
}

impl Context<'_> {
    /// Evaluates an expression. An error becomes an unknown value that carries the message.
    pub fn eval(&self, expression: &Expression) -> Node {
        let place = self.file.place(expression);
        // A long name takes longer to copy and to look up.
        let source_bytes = expression.span().map_or(0, |span| span.len());
        let cost = WORK_PER_EXPRESSION + source_bytes / SOURCE_BYTES_PER_WORK;

        let depth = &self.module.depth;
        depth.set(depth.get() + 1);
        let result = self.spend(cost, &place).and_then(|()| self.compute(expression, &place));
        depth.set(depth.get() - 1);

        result.unwrap_or_else(|why| Node::unknown(why, place))
    }

    /// Adds `more` to the count of work done on this module. Fails if the count exceeds the limit
    /// that keeps evaluation from running for too long.
    pub fn spend(&self, more: usize, place: &Place) -> Result<(), String> {
        let Module { depth, work, .. } = self.module;
        work.set(work.get().saturating_add(more));
        check_limits(depth.get(), work.get(), place)
    }

    /// Returns a scope in which these names are bound as well.
    pub fn with<const N: usize>(&self, more: [(&str, Node); N]) -> Self {
        let mut inner = self.clone();
        inner.bound.extend(more.map(|(name, node)| (name.to_owned(), node)));
        inner
    }

    fn compute(&self, expression: &Expression, place: &Place) -> Result<Node, String> {
        let value = match expression {
            Expression::Null(_) => Value::Null,
            Expression::Bool(truth) => Value::Text(truth.value().to_string()),
            Expression::Number(number) => Value::Text(number.value().to_string()),
            Expression::String(text) => Value::Text(text.value().clone()),
            Expression::Array(items) => {
                Value::List(items.iter().map(|item| self.eval(item)).collect())
            }
            Expression::Object(object) => {
                let mut map = Map::new();
                for (key, value) in object {
                    map.insert(self.key(key)?, self.eval(value.expr()));
                }
                Value::Map(map)
            }
            Expression::StringTemplate(template) => Value::Text(self.template(template, place)?),
            Expression::HeredocTemplate(heredoc) => {
                Value::Text(self.template(&heredoc.template, place)?)
            }
            Expression::Parenthesis(parenthesis) => return Ok(self.eval(parenthesis.inner())),
            Expression::Variable(name) => return self.named(name.as_str(), place),
            Expression::Conditional(conditional) => {
                let holds = parsed(&self.eval(&conditional.cond_expr))?;
                let branch = if holds { &conditional.true_expr } else { &conditional.false_expr };
                return Ok(self.eval(branch));
            }
            Expression::FuncCall(call) => return self.call(call, place),
            Expression::Traversal(traversal) => return self.traverse(traversal, place),
            Expression::UnaryOp(operation) => {
                let operand = self.eval(&operation.expr);
                Value::Text(match operation.operator.value() {
                    UnaryOperator::Not => (!parsed::<bool>(&operand)?).to_string(),
                    UnaryOperator::Neg => (-parsed::<f64>(&operand)?).to_string(),
                })
            }
            Expression::BinaryOp(operation) => Value::Text(self.operation(operation)?),
            Expression::ForExpr(for_expr) => self.comprehension(for_expr, place)?,
        };

        if let Value::Text(text) = &value {
            self.spend(text.len() / TEXT_BYTES_PER_WORK, place)?;
        }

        let mut node = Node::new(value, place.clone())?;
        node.is_string = matches!(
            expression,
            Expression::String(_) | Expression::StringTemplate(_) | Expression::HeredocTemplate(_)
        );
        Ok(node)
    }

    fn key(&self, key: &ObjectKey) -> Result<String, String> {
        match key {
            ObjectKey::Ident(name) => Ok(name.as_str().to_owned()),
            ObjectKey::Expression(dotted @ Expression::Traversal(_)) => {
                let place = self.file.place(dotted);
                let remedy = "put it in quotes, or in parentheses if it is a reference";
                let ambiguous = |_| format!("{place}: this key has dots; {remedy}");
                self.eval(dotted).text().map(str::to_owned).map_err(ambiguous)
            }
            ObjectKey::Expression(expression) => self.eval(expression).text().map(str::to_owned),
        }
    }

    /// Evaluates a string that may contain `${...}`.
    fn template(&self, template: &Template, place: &Place) -> Result<String, String> {
        let mut text = String::new();
        for element in template {
            match element {
                Element::Literal(literal) => text.push_str(literal.value()),
                Element::Interpolation(interpolation) if interpolation.strip != Strip::None => {
                    return Err(unknown(place, "a `~`"));
                }
                Element::Interpolation(interpolation) => {
                    let node = self.eval(&interpolation.expr);
                    self.spend(node.weight, place)?;
                    text.push_str(node.text()?);
                }
                Element::Directive(_) => return Err(unknown(place, "a directive")),
            }
        }
        Ok(text)
    }

    /// Returns the value of a bound name, a variable or a local.
    fn named(&self, name: &str, place: &Place) -> Result<Node, String> {
        let module = self.module;
        if let Some(node) = self.bound.get(name).or(module.evaluated.borrow().get(name)) {
            return Ok(node.clone());
        }
        let Some(&(file, expression)) = module.values.get(name) else {
            let name = quoted(name);
            return Err(if name.starts_with("var.") || name.starts_with("local.") {
                format!("{place}: {name} has no value; name the .tf or .tfvars file that sets it")
            } else if name.contains('.') {
                unknown(place, &name)
            } else {
                // A lone word may be a password that lacks its quotes.
                unknown(place, "a word without quotes")
            });
        };

        // An error in a definition is not one that `try` can catch.
        let had_failed = module.has_failed.get();
        let mut node = self.within(file).eval(expression);
        module.has_failed.set(had_failed);

        if node.is_null()
            && let Some(&(file, default)) = module.fallbacks.get(name)
        {
            node = self.within(file).eval(default);
        }
        if let Some(&(file, declared)) = module.types.get(name) {
            node = self.within(file).converted(&node, declared)?;
        }
        module.evaluated.borrow_mut().insert(name.to_owned(), node.clone());

        Ok(node)
    }

    /// Converts a variable's value to its declared type, and fills in the defaults of optional
    /// attributes.
    fn converted(&self, node: &Node, declared: &Expression) -> Result<Node, String> {
        self.spend(1, &node.place)?;

        // A type is written as a name, such as `string`, or as a call, such as `list(string)`.
        if let Expression::Variable(name) = declared {
            return cast(node, name.as_str());
        }
        let Expression::FuncCall(call) = declared else { return Ok(node.clone()) };
        let Some(inner) = call.args.get(0) else { return Ok(node.clone()) };

        let value = match (call.name.name.as_str(), node.value(), inner) {
            ("optional", ..) => {
                return match call.args.get(1) {
                    Some(default) if node.is_null() => self.converted(&self.eval(default), inner),
                    _ => self.converted(node, inner),
                };
            }
            ("set", Value::List(items), _) if items.iter().all(|item| item.text().is_ok()) => {
                set(&self.each_converted(items, inner)?)?
            }
            ("list" | "set", Value::List(items), _) => {
                Value::List(self.each_converted(items, inner)?)
            }
            ("tuple", Value::List(items), Expression::Array(item_types)) => {
                let mut list = Vec::new();
                for (item, item_type) in items.iter().zip(item_types) {
                    list.push(self.converted(item, item_type)?);
                }
                Value::List(list)
            }
            ("map", Value::Map(given), _) => {
                let mut map = Map::new();
                for (key, value) in given {
                    map.insert(key.clone(), self.converted(value, inner)?);
                }
                Value::Map(map)
            }
            ("object", Value::Map(given), Expression::Object(fields)) => {
                let null = Node::new(Value::Null, node.place.clone())?;
                let mut map = Map::new();
                for (name, field_type) in fields {
                    let name = self.key(name)?;
                    let value = given.get(&name).unwrap_or(&null);
                    map.insert(name, self.converted(value, field_type.expr())?);
                }
                Value::Map(map)
            }
            _ => return Ok(node.clone()),
        };
        Node::new(value, node.place.clone())
    }

    fn each_converted(&self, items: &[Node], declared: &Expression) -> Result<Vec<Node>, String> {
        items.iter().map(|item| self.converted(item, declared)).collect()
    }

    /// Returns the error for an element that does not exist, and notes the failure for `try`.
    fn missing(&self, place: &Place) -> String {
        self.module.has_failed.set(true);
        unknown(place, "a missing element")
    }

    /// Evaluates a call of one of Terraform's functions.
    fn call(&self, call: &FuncCall, place: &Place) -> Result<Node, String> {
        let name = call.name.name.as_str();
        let refused = || unknown(place, &format!("this call of {}()", quoted(name)));

        // `can` catches errors too, so its argument must not count as a failure of an outer `try`.
        if name == "can" || call.args.expand_final() || !call.name.namespace.is_empty() {
            return Err(refused());
        }
        if name == "try" {
            return self.call_try(call, place);
        }

        let arguments: Vec<Node> = call.args.iter().map(|argument| self.eval(argument)).collect();
        // These functions copy what their arguments contain.
        if matches!(name, "merge" | "toset" | "concat" | "flatten" | "split") {
            for argument in &arguments {
                self.spend(argument.weight, place)?;
            }
        }
        if let Some(items) = self.list_call(name, &arguments, place)? {
            return Node::new(Value::List(items), place.clone());
        }

        let value = match (name, &arguments[..]) {
            ("tostring" | "tonumber" | "tobool" | "tomap", [argument]) => {
                return cast(argument, &name["to".len()..]);
            }
            ("lookup", [map, key, default @ ..]) => {
                let found = map.map()?.get(key.text()?).or(default.first());
                return found.cloned().ok_or_else(|| self.missing(place));
            }
            ("coalesce", candidates) => {
                let is_set = |node: &&Node| !node.is_null() && node.text() != Ok("");
                return candidates.iter().find(is_set).cloned().ok_or_else(refused);
            }
            ("merge", maps) => {
                let mut merged = Map::new();
                for map in maps.iter().filter(|map| !map.is_null()) {
                    merged.extend(map.map()?.clone());
                }
                Value::Map(merged)
            }
            // A set is represented as a map, so this may be a set already.
            ("toset", [argument]) if argument.map().is_ok() => return Ok(argument.clone()),
            ("toset", [list]) => set(list.items())?,
            ("length", [collection]) => Value::Text(match collection.value() {
                Value::List(items) => items.len().to_string(),
                Value::Text(_) => return Err(refused()),
                _ => collection.map()?.len().to_string(),
            }),
            ("min" | "max", numbers) => {
                let numbers: Vec<i64> = numbers.iter().map(parsed).collect::<Result<_, _>>()?;
                let extreme =
                    if name == "min" { numbers.iter().min() } else { numbers.iter().max() };
                Value::Text(extreme.ok_or_else(refused)?.to_string())
            }
            _ => return Err(refused()),
        };
        Node::new(value, place.clone())
    }

    /// Returns the first argument of `try` that refers to no missing element.
    fn call_try(&self, call: &FuncCall, place: &Place) -> Result<Node, String> {
        for argument in &call.args {
            // A failure in this argument must not reach an outer `try`.
            let outer_has_failed = self.module.has_failed.replace(false);
            let node = self.eval(argument);
            let has_failed = self.module.has_failed.replace(outer_has_failed);

            if !has_failed {
                return Ok(node);
            }
        }
        Err(self.missing(place))
    }

    /// Evaluates a binary operator. `&&` and `||` skip the right operand if the left one decides.
    fn operation(&self, operation: &BinaryOp) -> Result<String, String> {
        let operator = operation.operator.value();
        let left = self.eval(&operation.lhs_expr);
        if let (BinaryOperator::And, Ok(result @ "false"))
        | (BinaryOperator::Or, Ok(result @ "true")) = (operator, left.text())
        {
            return Ok(result.to_owned());
        }

        let right = self.eval(&operation.rhs_expr);
        let number = parsed::<f64>;
        Ok(match operator {
            BinaryOperator::Eq => are_equal(&left, &right)?.to_string(),
            BinaryOperator::NotEq => (!are_equal(&left, &right)?).to_string(),
            BinaryOperator::And => (parsed(&left)? && parsed(&right)?).to_string(),
            BinaryOperator::Or => (parsed(&left)? || parsed(&right)?).to_string(),
            BinaryOperator::Less => (number(&left)? < number(&right)?).to_string(),
            BinaryOperator::LessEq => (number(&left)? <= number(&right)?).to_string(),
            BinaryOperator::Greater => (number(&left)? > number(&right)?).to_string(),
            BinaryOperator::GreaterEq => (number(&left)? >= number(&right)?).to_string(),
            BinaryOperator::Plus => (number(&left)? + number(&right)?).to_string(),
            BinaryOperator::Minus => (number(&left)? - number(&right)?).to_string(),
            BinaryOperator::Mul => (number(&left)? * number(&right)?).to_string(),
            BinaryOperator::Div => (number(&left)? / number(&right)?).to_string(),
            BinaryOperator::Mod => (number(&left)? % number(&right)?).to_string(),
        })
    }

    /// Returns the keys and values of a map, or the indices and items of a list.
    pub fn elements(&self, expression: &Expression) -> Result<Vec<(Node, Node)>, String> {
        let collection = self.eval(expression);
        self.spend(collection.weight, &collection.place)?;

        let mut elements = Vec::new();
        if let Value::List(items) = collection.value() {
            for (index, item) in items.iter().enumerate() {
                let index = Node::new(Value::Text(index.to_string()), item.place.clone())?;
                elements.push((index, item.clone()));
            }
        } else {
            for (key, value) in collection.map()? {
                let key = Node::new(Value::Text(key.clone()), value.place.clone())?;
                elements.push((key.into_string(), value.clone()));
            }
        }
        Ok(elements)
    }

    /// Evaluates `[for ...]` to a list, or `{for ...}` to a map.
    fn comprehension(&self, for_expr: &ForExpr, place: &Place) -> Result<Value, String> {
        let ForExpr { intro, key_expr, value_expr, cond, grouping, .. } = for_expr;
        if *grouping {
            return Err(unknown(place, "a `for` that groups"));
        }

        let key_name = intro.key_var.as_ref().map_or("", |name| name.as_str());
        let mut map = Map::new();
        let mut list = Vec::new();
        for (key, value) in self.elements(&intro.collection_expr)? {
            let inner = self.with([(key_name, key), (intro.value_var.as_str(), value)]);
            if let Some(condition) = cond
                && !parsed::<bool>(&inner.eval(&condition.expr))?
            {
                continue;
            }

            let value = inner.eval(value_expr);
            if let Some(key_expr) = key_expr {
                map.insert(inner.eval(key_expr).text()?.to_owned(), value);
            } else {
                list.push(value);
            }
        }
        Ok(if key_expr.is_some() { Value::Map(map) } else { Value::List(list) })
    }
}

fn are_equal(left: &Node, right: &Node) -> Result<bool, String> {
    match (left.value(), right.value()) {
        (Value::Unknown(why), _) | (_, Value::Unknown(why)) => Err(why.clone()),
        (Value::Null, _) | (_, Value::Null) => Ok(left.is_null() == right.is_null()),
        // In Terraform, the result depends on implicit type conversions, and this evaluator does
        // not track all of them.
        _ if left.is_string != right.is_string => {
            Err(unknown(&left.place, "a comparison of different types"))
        }
        (Value::Text(left), Value::Text(right)) => Ok(left == right),
        _ => Err(unknown(&left.place, "a comparison of lists or maps")),
    }
}

/// Converts a single value to the type `string`, `number` or `bool`. Anything else stays as it is.
fn cast(node: &Node, type_name: &str) -> Result<Node, String> {
    let text = match (node.value(), type_name) {
        (Value::Text(_), "string") => return Ok(node.clone().into_string()),
        (Value::Text(_), "number") => parsed::<f64>(node)?.to_string(),
        (Value::Text(_), "bool") => parsed::<bool>(node)?.to_string(),
        _ => return Ok(node.clone()),
    };
    Node::new(Value::Text(text), node.place.clone())
}

/// Converts a set into a map from each item to itself, which is how Terraform iterates over it.
fn set(items: &[Node]) -> Result<Value, String> {
    // Terraform sorts numbers by value, whereas the map would sort them as text.
    let numbers_by_text: BTreeMap<&str, f64> = items
        .iter()
        .filter(|item| !item.is_string)
        .filter_map(|item| item.text().ok().zip(parsed(item).ok()))
        .collect();
    if !numbers_by_text.values().is_sorted() {
        return Ok(Value::Unknown(unknown(&items[0].place, "a set of numbers")));
    }

    let mut map = Map::new();
    for item in items {
        map.insert(item.text()?.to_owned(), item.clone());
    }
    Ok(Value::Map(map))
}

/// Reads a single value as a number or a boolean.
pub fn parsed<T: std::str::FromStr>(node: &Node) -> Result<T, String> {
    let wrong_type = |_| format!("{}: this value has the wrong type; correct it", node.place);
    node.text()?.parse().map_err(wrong_type)
}

/// Returns the error for a construct that this evaluator does not support.
pub fn unknown(place: &Place, what: &str) -> String {
    format!("{place}: {what} cannot be evaluated; write its value or use kafka-topics --describe")
}
