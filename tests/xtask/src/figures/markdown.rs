//! Writes a figure's values as a sentence and a table.

use klog_search::text::thousands;
use serde_json::{Value, json};

use super::Figure;

const VERBATIM: &str = "markdown";

/// A value that is written as it is. A plain string is a name, and is written as code.
pub fn verbatim(text: &str) -> Value {
    json!({VERBATIM: text})
}

/// One row for each entry of a JSON array.
#[derive(Clone, Copy, Debug)]
pub struct Table {
    /// The JSON pointer of the array.
    pub list: &'static str,
    /// Each column's heading, and the JSON pointer of its value in an entry.
    pub columns: &'static [(&'static str, &'static str)],
    /// Whether to add a row of column sums.
    pub sums: bool,
}

impl Figure {
    /// The sentence and the table, separated by an empty line.
    pub fn full(&self, values: &Value) -> String {
        let mut parts = Vec::new();
        if !self.sentence.is_empty() {
            parts.push(self.fill(self.sentence, values) + "\n");
        }
        if let Some(table) = &self.table {
            parts.push(table.render(values));
        }
        parts.join("\n")
    }

    /// The form for a mark that asks for the total.
    pub fn one_line(&self, values: &Value) -> String {
        self.fill(if self.total.is_empty() { self.sentence } else { self.total }, values) + "\n"
    }

    /// Fills in a template. `{/0/steps}` is a JSON pointer into the figure's values; `{rows}`,
    /// `{sum /steps}` and `{range /steps}` aggregate over the rows of the table.
    pub(super) fn fill(&self, template: &str, values: &Value) -> String {
        let entries = self.table.as_ref().map_or(&[][..], |table| table.entries(values));

        // The parts alternate between plain text and placeholders.
        let mut parts = template.split(['{', '}']);
        let mut text = parts.next().unwrap_or_default().to_owned();
        while let (Some(placeholder), Some(plain_text)) = (parts.next(), parts.next()) {
            let value = match placeholder.split_once(' ') {
                Some(("sum", pointer)) => thousands(column(entries, pointer).sum()),
                Some(("range", pointer)) => {
                    let lowest = column(entries, pointer).min().unwrap_or_default();
                    let highest = column(entries, pointer).max().unwrap_or_default();
                    format!("{} to {}", thousands(lowest), thousands(highest))
                }
                None if placeholder == "rows" => entries.len().to_string(),
                _ => format_value(values, placeholder),
            };
            text += &value;
            text += plain_text;
        }
        text
    }
}

impl Table {
    fn entries<'a>(&self, values: &'a Value) -> &'a [Value] {
        values.pointer(self.list).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    fn render(&self, values: &Value) -> String {
        let entries = self.entries(values);
        // A column of numbers is aligned to the right and can be summed. Any other holds names.
        let is_name = |pointer: &str| {
            entries.iter().any(|entry| !entry.pointer(pointer).is_some_and(Value::is_number))
        };
        let sum = |pointer: &str| column(entries, pointer).sum();
        // `cell` gets the heading and the JSON pointer of each column, and returns the cell's text.
        let render_row = |cell: &dyn Fn(&str, &str) -> String| {
            let cells = self.columns.iter().map(|(name, pointer)| cell(name, pointer));
            format!("| {} |\n", cells.collect::<Vec<_>>().join(" | "))
        };

        let headings = render_row(&|heading, _| heading.to_owned());
        let alignments =
            render_row(&|_, pointer| if is_name(pointer) { "---" } else { "--:" }.to_owned());
        let mut lines = vec![headings, alignments];
        for entry in entries {
            lines.push(render_row(&|_, pointer| format_value(entry, pointer)));
        }
        if self.sums {
            let total = |pointer: &str| {
                if is_name(pointer) { "all".to_owned() } else { thousands(sum(pointer)) }
            };
            lines.push(render_row(&|_, pointer| total(pointer)));
        }
        lines.concat()
    }
}

fn column(entries: &[Value], pointer: &str) -> impl Iterator<Item = u64> {
    entries.iter().map(move |entry| {
        let count = entry.pointer(pointer).and_then(Value::as_u64);
        count.unwrap_or_else(|| panic!("no count at {pointer} of the command's output"))
    })
}

/// The value at a JSON pointer, formatted for Markdown.
fn format_value(document: &Value, pointer: &str) -> String {
    match document.pointer(pointer) {
        Some(Value::String(name)) => format!("`{name}`"),
        Some(Value::Object(text)) if text.contains_key(VERBATIM) => {
            text[VERBATIM].as_str().unwrap_or_default().to_owned()
        }
        Some(Value::Number(number)) => match number.as_u64() {
            Some(count) => thousands(count),
            None => format!("{:.2}", number.as_f64().unwrap_or_default()),
        },
        other => panic!("unexpected {other:?} at {pointer} of the command's output"),
    }
}
