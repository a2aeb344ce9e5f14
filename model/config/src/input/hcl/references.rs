//! Follows a reference such as `var.topics.orders` or `aws_subnet.private[*].id`.
//!
//! The attributes of a resource are known only once Terraform has created it. The number of its
//! instances is in the files, so a reference to them gives that many unknown values.
//!
//! The *operators* of a reference are its steps after the first name: `.name`, `[index]` and the
//! splats.

use std::collections::BTreeSet;

use hcl_edit::Decorated;
use hcl_edit::expr::{Expression, Traversal, TraversalOperator};
use hcl_edit::structure::{Block, BlockLabel};

use super::{Context, Parsed, parsed, unknown};
use crate::input::tree::{Map, Node, Place, Value};
use crate::quoting::quoted;

/// The sources of the registry's module for a VPC, which creates no topic.
const VPC_SOURCES: [&str; 2] =
    ["terraform-aws-modules/vpc/aws", "terraform-aws-modules/terraform-aws-vpc"];

/// The outputs of that module that have one item for each item of the input with the same name.
const VPC_LISTS: [&str; 5] =
    ["azs", "private_subnets", "public_subnets", "intra_subnets", "database_subnets"];

type Operators<'a> = &'a [&'a TraversalOperator];

pub fn is_vpc_module(block: &Block) -> bool {
    let source = block.body.get_attribute("source").and_then(|source| source.value.as_str());
    source.is_some_and(|source| VPC_SOURCES.iter().any(|known| source.contains(known)))
}

/// Returns the name by which expressions refer to a resource, a data source or a module.
pub(super) fn address(block: &Block) -> Option<String> {
    let labels: Vec<&str> = block.labels.iter().map(BlockLabel::as_str).collect();
    match block.ident.as_str() {
        "resource" => Some(labels.join(".")),
        kind @ ("data" | "module") => Some(format!("{kind}.{}", labels.join("."))),
        _ => None,
    }
}

impl<'a> Context<'a> {
    /// Evaluates a chain of attribute accesses, indices and splats.
    pub(super) fn traverse(&self, traversal: &Traversal, place: &Place) -> Result<Node, String> {
        let operators: Vec<_> = traversal.operators.iter().map(Decorated::value).collect();
        let root = match &traversal.expr {
            Expression::Variable(name) if !self.bound.contains_key(name.as_str()) => name.as_str(),
            other => return self.follow(self.eval(other), &operators, place),
        };

        // The address of a data source has two names after its root, and any other has one.
        let name_count = if root == "data" { 2 } else { 1 };
        let (names, remaining) = operators.split_at(name_count.min(operators.len()));
        let names: Vec<String> =
            names.iter().map(|name| self.key_of(name, place)).collect::<Result<_, _>>()?;
        let address = format!("{root}.{}", names.join("."));

        // Unless the address is that of a block, it names a variable or a local.
        let Some(&(file, block)) = self.module.blocks.get(&address) else {
            let name = format!("{root}.{}", names.first().map_or("", String::as_str));
            return self.follow(self.named(&name, place)?, remaining, place);
        };

        // An error in a definition is not one that `try` can catch.
        let had_failed = self.module.has_failed.get();
        let known = match root {
            "module" => self.within(file).output(block, remaining),
            _ => self.within(file).instances(block).map(|instances| (instances, remaining)),
        };
        self.module.has_failed.set(had_failed);

        let (node, remaining) = known.ok_or_else(|| unknown(place, &quoted(&address)))?;
        self.follow(node, remaining, place)
    }

    /// Names the variables on which an expression depends, each with its value if that is a switch.
    pub fn variables_behind(&self, expression: &Expression) -> Vec<String> {
        let mut names = BTreeSet::new();
        let mut to_visit = vec![expression];
        while let Some(expression) = to_visit.pop() {
            let text = expression.to_string();
            for word in text.split(|c: char| !c.is_alphanumeric() && !"._-".contains(c)) {
                let name = word.split('.').take(2).collect::<Vec<_>>().join(".");
                let Some(&(_, definition)) = self.module.values.get(&name) else { continue };
                if names.insert(name) {
                    to_visit.push(definition);
                }
            }
        }

        let describe = |name: &String| {
            let (file, definition) = self.module.values[name];
            let value = self.within(file).eval(definition);
            match value.text() {
                Ok(switch @ ("true" | "false" | "0")) => format!("{} = {switch}", quoted(name)),
                _ => quoted(name),
            }
        };
        names.iter().filter(|name| name.starts_with("var.")).map(describe).collect()
    }

    /// Returns the scope at the top level of a file, in which no local name is bound.
    pub(super) fn within(&self, file: &'a Parsed) -> Self {
        Self { module: self.module, file, bound: Map::new() }
    }

    /// Returns one unknown value for each instance of a block that has `count` or `for_each`.
    fn instances(&self, block: &Block) -> Option<Node> {
        let place = self.file.place(block);
        let list = |count| self.placeholders(count, "this resource", &place).ok();

        let value = if let Some(count) = block.body.get_attribute("count") {
            Value::List(list(parsed(&self.eval(&count.value)).ok()?)?)
        } else {
            let each = &block.body.get_attribute("for_each")?.value;
            match self.eval(each).map() {
                Ok(map) => Value::Map(map.keys().cloned().zip(list(map.len())?).collect()),
                Err(_) => Value::List(list(self.length_of(each).ok()?)?),
            }
        };
        Node::new(value, place).ok()
    }

    /// Returns a list that the VPC module gives, and the operators after its name.
    fn output<'b>(&self, block: &Block, operators: Operators<'b>) -> Option<(Node, Operators<'b>)> {
        let ([TraversalOperator::GetAttr(name), rest @ ..]
        | [TraversalOperator::Index(_), TraversalOperator::GetAttr(name), rest @ ..]) = operators
        else {
            return None;
        };
        if !is_vpc_module(block) || !VPC_LISTS.contains(&name.as_str()) {
            return None;
        }

        let input = block.body.get_attribute(name.as_str())?;
        let place = self.file.place(input);
        let count = self.length_of(&input.value).ok()?;
        let items = self.placeholders(count, "this output", &place).ok()?;
        Some((Node::new(Value::List(items), place).ok()?, rest))
    }

    /// Applies the operators to a value, from left to right.
    fn follow(
        &self,
        mut node: Node,
        mut operators: Operators<'_>,
        place: &Place,
    ) -> Result<Node, String> {
        while let Some((operator, rest)) = operators.split_first() {
            let is_attribute =
                |next: &&&TraversalOperator| matches!(next, TraversalOperator::GetAttr(_));
            // A splat applies the operators after it to each item: `.*` takes only the attribute
            // accesses, and `[*]` takes all.
            let splat_length = match operator {
                TraversalOperator::AttrSplat(_) => {
                    Some(rest.iter().take_while(is_attribute).count())
                }
                TraversalOperator::FullSplat(_) => Some(rest.len()),
                _ => None,
            };
            let (for_each_item, rest) = rest.split_at(splat_length.unwrap_or(0));

            node = match (node.value(), splat_length) {
                (Value::Unknown(why), _) => return Err(why.clone()),
                (Value::List(items), Some(_)) => self.splat(items, for_each_item, place)?,
                (_, Some(_)) => return Err(unknown(place, "a splat of what is not a list")),
                (_, None) => self.element(&node, operator, place)?,
            };
            operators = rest;
        }
        Ok(node)
    }

    fn splat(
        &self,
        items: &[Node],
        operators: Operators<'_>,
        place: &Place,
    ) -> Result<Node, String> {
        self.spend(items.len(), place)?;
        let follow = |item: &Node| {
            let reached = self.follow(item.clone(), operators, place);
            reached.unwrap_or_else(|why| Node::unknown(why, place.clone()))
        };
        Node::new(Value::List(items.iter().map(follow).collect()), place.clone())
    }

    fn element(
        &self,
        node: &Node,
        operator: &TraversalOperator,
        place: &Place,
    ) -> Result<Node, String> {
        let element = match node.value() {
            Value::Map(map) => map.get(&self.key_of(operator, place)?),
            Value::List(items) => {
                let index = self.key_of(operator, place)?.parse::<usize>();
                index.ok().and_then(|index| items.get(index))
            }
            _ => None,
        };
        element.cloned().ok_or_else(|| self.missing(place))
    }

    fn key_of(&self, operator: &TraversalOperator, place: &Place) -> Result<String, String> {
        match operator {
            TraversalOperator::GetAttr(name) => Ok(name.as_str().to_owned()),
            TraversalOperator::Index(index) => self.eval(index).text().map(str::to_owned),
            TraversalOperator::LegacyIndex(index) => Ok(index.value().to_string()),
            _ => Err(unknown(place, "a splat")),
        }
    }
}
