//! Parses YAML and JSON into trees, resolving aliases and merge keys.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Tag};

use super::File;
use super::tree::{Map, Node, Place, Value, check_limits};
use crate::quoting::quoted;

const TEMPLATE: &str = "a template is not read; render it first, as with `helm template`";

/// The parser's id for "no anchor".
const NO_ANCHOR: usize = 0;

/// A list or map whose end has not been read yet.
struct Unfinished<'a> {
    anchor: usize,
    tag: Option<Cow<'a, Tag>>,
    place: Place,
    /// The nodes that precede it in its parent.
    siblings: Vec<Node>,
}

/// Returns the non-empty documents of a file.
pub fn parse(file: &File) -> Result<Vec<Node>, String> {
    let name: Rc<str> = file.name.as_str().into();
    let mut anchors = BTreeMap::<usize, Node>::new();
    let mut unfinished = Vec::new();
    // The children of the innermost unfinished list or map. At the top level, the documents.
    let mut nodes: Vec<Node> = Vec::new();
    // The size of all that has been read, with aliases expanded.
    let mut weight = 0;
    // The error for a `<<` that follows a key which it also sets. kubectl and YAML disagree on
    // which value wins, so it applies only if the current document turns out to be for kubectl.
    let mut late_merge = None;

    for event in Parser::new_from_str(&file.text) {
        let (event, span) = event.map_err(|error| syntax_error(file, &error))?;
        let place = Place { file: Rc::clone(&name), line: span.start.line() };
        check_limits(unfinished.len(), weight, &place)?;

        let (anchor, node) = match event {
            Event::SequenceStart(anchor, tag) | Event::MappingStart(anchor, tag) => {
                let siblings = std::mem::take(&mut nodes);
                unfinished.push(Unfinished { anchor, tag, place, siblings });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Unfinished { anchor, tag, place, siblings } =
                    unfinished.pop().expect("the parser ends what it began");
                let items = std::mem::replace(&mut nodes, siblings);
                let mut value = if event == Event::MappingEnd {
                    Value::Map(map(&items, &mut late_merge)?)
                } else {
                    Value::List(items)
                };

                // Treat a value with a custom tag as unknown. For example, Docker Compose's
                // `!override` and `!reset` change what other files have set.
                if let Some(tag) = tag
                    && !tag.is_yaml_core_schema()
                {
                    value = Value::Unknown(tagged(&place, &tag));
                }
                (anchor, Node::new(value, place)?)
            }
            Event::Scalar(_, _, anchor, Some(tag)) if !tag.is_yaml_core_schema() => {
                (anchor, Node::unknown(tagged(&place, &tag), place))
            }
            Event::Scalar(text, style, anchor, _) => {
                let is_null = style == ScalarStyle::Plain
                    && matches!(&*text, "" | "~" | "null" | "Null" | "NULL");
                let value = if is_null { Value::Null } else { Value::Text(text.into_owned()) };
                (anchor, Node::new(value, place)?)
            }
            Event::Alias(anchor) => {
                let circle = || format!("{place}: the alias is within its own anchor; remove it");
                let node = anchors.get(&anchor).ok_or_else(circle)?;
                weight += node.weight;
                (NO_ANCHOR, node.clone())
            }
            Event::DocumentEnd => {
                let is_for_kubectl = nodes.last().is_some_and(|root| root.at(&["kind"]).is_some());
                match late_merge.take() {
                    Some(error) if is_for_kubectl => return Err(error),
                    _ => continue,
                }
            }
            _ => continue,
        };

        weight += 1;
        if anchor != NO_ANCHOR {
            anchors.insert(anchor, node.clone());
        }
        nodes.push(node);
    }

    nodes.retain(|document| !document.is_null());
    Ok(nodes)
}

/// Explains why the parser failed. A file with Helm's `{{ ... }}` is reported as a template.
fn syntax_error(File { name, text }: &File, error: &ScanError) -> String {
    let place_of = |line| Place { file: name.as_str().into(), line };
    let template = text.lines().position(|line| line.contains("{{ ") || line.contains("{{-"));
    if let Some(index) = template {
        return format!("{}: {TEMPLATE}", place_of(index + 1));
    }

    let place = place_of(error.marker().line());
    format!("{place}: not valid YAML or JSON; {}", remedy(text, error.info()))
}

/// Translates the parser's complaint, which is in the terms of YAML's grammar.
fn remedy(text: &str, complaint: &str) -> &'static str {
    // Both come from copying a page, and the parser stumbles only later.
    if text.starts_with("```") {
        return "remove the lines of ``` around it";
    } else if text.contains('\u{a0}') {
        return "replace each no-break space with a plain one";
    }

    let remedies = [
        ("unprintable", "remove the control character from this line"),
        ("tab", "indent with spaces, not tabs"),
        ("escape", "double each backslash between double quotes"),
        ("quoted", "check the quotes on this line and above, and the commas after them"),
        ("flow", "check the brackets and commas on this line and above"),
        ("anchor", "define each *name with an &name above it, or put the value in quotes"),
        ("recursion", "nest it less deeply"),
        ("mapping values", "check the indentation, and put a value that has a colon in quotes"),
    ];
    match remedies.iter().find(|(word, _)| complaint.contains(word)) {
        Some((_, remedy)) => remedy,
        None => "check the indentation, brackets and quotes on this line and above",
    }
}

fn tagged(place: &Place, tag: &Tag) -> String {
    format!("{place}: !{} is not evaluated; write a value", quoted(&tag.suffix))
}

/// Builds a map from alternating keys and values. In YAML a merge never replaces a key, but kubectl
/// lets it replace those above it. If that makes a difference, `late_merge` gets an error.
fn map(items: &[Node], late_merge: &mut Option<String>) -> Result<Map, String> {
    let mut map = Map::new();
    let mut merged = Map::new();
    for [key, value] in items.as_chunks().0 {
        let place = &key.place;
        // Helm's `{{ name }}` parses as a map whose key is a map.
        if key.map().is_ok() {
            return Err(format!("{place}: {TEMPLATE}"));
        }
        let name = key.text()?;
        if name.starts_with(char::is_whitespace) {
            return Err(format!("{place}: the name begins with a blank; indent with plain spaces"));
        }

        if name == "<<" {
            // Among the maps that are merged, an earlier one takes priority.
            let mut incoming = Map::new();
            for other in value.items().iter().rev() {
                incoming.extend(other.map()?.clone());
            }

            let is_set_above =
                |name: &&String| map.contains_key(*name) || merged.contains_key(*name);
            if let Some(name) = incoming.keys().find(is_set_above) {
                late_merge.get_or_insert(format!(
                    "{place}: kubectl lets this `<<` replace the `{}` above it, but YAML does not; \
                     put one `<<` first",
                    quoted(name)
                ));
            }

            incoming.append(&mut merged);
            merged = incoming;
        } else if map.insert(name.to_owned(), value.clone()).is_some() {
            return Err(format!(
                "{place}: `{}` appears twice; remove one, or put --- between documents",
                quoted(name)
            ));
        }
    }

    merged.append(&mut map);
    Ok(merged)
}
