//! Says what is wrong with a JSON text in the terms of the file, and not in those of Rust's types.
//!
//! serde offers its errors only as text, so this file reads that text.

use serde_json::error::Category;
use serde_json::{Error, Value};

/// The most characters of the user's text that a message repeats.
const MAX_QUOTED: usize = 60;

const OBJECT: &str = "an object in { }";
const LIST: &str = "a list in [ ]";
const TEXT: &str = "text in double quotes";

/// How serde_json's syntax errors begin, and what they mean.
const SYNTAX: [(&str, &str); 10] = [
    ("trailing comma", "JSON allows no comma before a closing bracket"),
    ("trailing characters", "more text follows the end of the JSON"),
    ("key must be a string", "the name of a field needs double quotes"),
    ("expected `:`", "a colon is missing"),
    ("expected `,` or `}`", "a comma or a `}` is missing"),
    ("expected `,` or `]`", "a comma or a `]` is missing"),
    ("invalid escape", "a backslash must be written twice"),
    ("control character", "a closing quote is missing, or the text has a control character"),
    ("number out of range", "the number is too large"),
    ("recursion limit", "the brackets are nested too deeply"),
];

/// Like [`problem`], after the line and the column.
pub fn problem_with_place(error: &Error, text: &str) -> String {
    let line = error.line().max(1);
    let column = error.column().max(1);
    format!("line {line}, column {column}: {}", problem(error, text))
}

/// Says what is wrong, without the place or a remedy. `text` is what was parsed. It is empty if the
/// error comes from a [`Value`].
pub fn problem(error: &Error, text: &str) -> String {
    let message = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    let message = message.strip_suffix(&position).unwrap_or(&message);
    let place = Place::of(error, text);

    let problem = match error.classify() {
        Category::Eof if text.trim().is_empty() => "there is no JSON".to_owned(),
        Category::Eof => "the JSON ends before its closing quote or bracket".to_owned(),
        Category::Syntax => of_syntax(message, place),
        Category::Data => of_content(message, place),
        Category::Io => crate::usage::in_plain_words(message),
    };
    problem.replace(char::is_control, " ")
}

/// The text on both sides of an error. The last character that was read ends `before`.
#[derive(Clone, Copy)]
struct Place<'a> {
    before: &'a str,
    after: &'a str,
}

/// A field whose value is wrong.
struct Field<'a> {
    name: &'a str,
    /// The value as it was typed, because 2.10 and 2.1 are different releases. It is empty for a
    /// list or an object.
    typed: &'a str,
}

impl<'a> Place<'a> {
    fn of(error: &Error, text: &'a str) -> Self {
        let lines = text.split_inclusive('\n').take(error.line().saturating_sub(1));
        let offset = lines.map(str::len).sum::<usize>() + error.column();

        let split = (offset..text.len()).find_map(|at| text.split_at_checked(at));
        let (before, after) = split.unwrap_or((text, ""));
        Self { before, after }
    }

    /// Returns the field that ends here. serde reports some errors only at the end of the whole
    /// object, and their field is unknown.
    fn field(self) -> Option<Field<'a>> {
        let (head, typed) = self.before.rsplit_once("\":")?;
        let (_, name) = head.rsplit_once('"')?;
        let typed = typed.trim();

        let is_whole = typed.is_empty() || serde_json::from_str::<Value>(typed).is_ok();
        is_whole.then_some(Field { name, typed })
    }

    /// Returns the word in which the error is.
    fn word(self) -> String {
        let ends_word = |letter: char| letter.is_whitespace() || ",:[]{}".contains(letter);
        let head = self.before.strip_suffix(ends_word).unwrap_or(self.before);
        let start = head.rsplit(ends_word).next().unwrap_or_default();

        if head.len() < self.before.len() {
            return start.to_owned();
        }
        format!("{start}{}", self.after.split(ends_word).next().unwrap_or_default())
    }
}

/// Rewords a syntax error. Common slips are recognised by the word at which the parser stopped.
fn of_syntax(message: &str, place: Place<'_>) -> String {
    let word = place.word();
    if word.starts_with("```") {
        return "the backticks of Markdown are not JSON".to_owned();
    }
    if word.starts_with(['/', '#']) {
        return "JSON allows no comments".to_owned();
    }
    if word.starts_with(['\'', '“', '”', '„', '‘']) {
        return "JSON needs straight double quotes".to_owned();
    }

    // An unquoted release such as 3.6.1 fails at its second dot. serde_json then reports a missing
    // comma, which would mislead, so the last arm below asks for quotes instead.
    let is_release = word.split('.').count() > 1 && word.starts_with(char::is_numeric);
    let known = SYNTAX.iter().find(|(start, _)| message.starts_with(start));
    match known {
        Some((_, meaning)) if !is_release => (*meaning).to_owned(),
        _ if message.contains("escape") || message.contains("unicode") => {
            "a `\\u` is not followed by the code of a character".to_owned()
        }
        // This is a file of another kind, whose first word may have a password.
        _ if !place.before.contains(['{', '[']) && !word.is_empty() => {
            "the text is not JSON, which begins with `{`".to_owned()
        }
        _ if word.is_empty() => "a value is missing, or is of the wrong kind".to_owned(),
        // serde_json takes it for a syntax error if one of several names is expected.
        _ if serde_json::from_str::<Value>(&word).is_ok() => {
            format!("the value must be a name in double quotes, not {}", shortened(&word))
        }
        _ => format!("`{}` is not JSON, where text needs double quotes", shortened(&word)),
    }
}

/// Rewords an error in valid JSON. Most of serde's messages have the form `FOUND, expected WANTED`.
fn of_content(message: &str, place: Place<'_>) -> String {
    let field = place.field();
    let subject = match &field {
        Some(field) => format!("`{}`", shortened(field.name)),
        None => "the value".to_owned(),
    };
    let (found, expected) = message.rsplit_once(", expected ").unwrap_or((message, ""));
    let choices = expected.trim_start_matches("one of ");

    if let Some(name) = message.strip_prefix("missing field ") {
        return format!("the field {name} is missing");
    }
    if let Some(name) = message.strip_prefix("duplicate field ") {
        return format!("the field {name} appears twice");
    }
    if let Some(name) = found.strip_prefix("unknown field ") {
        return match name.strip_suffix(", there are no fields") {
            Some(name) => format!("unknown field {}", shortened(name)),
            None => format!("unknown field {} (known here: {choices})", shortened(name)),
        };
    }
    if let Some(name) = found.strip_prefix("unknown variant ") {
        return format!("unknown name {} (known here: {choices})", shortened(name));
    }
    if let Some(length) = found.strip_prefix("invalid length ") {
        return format!("{subject} must be {}, not a list of {length}", wanted(expected));
    }
    if message.starts_with("data did not match") || message.starts_with("no variant of") {
        return format!("{subject} has none of the allowed forms");
    }

    let wrong = found.strip_prefix("invalid type: ").or(found.strip_prefix("invalid value: "));
    let Some(wrong) = wrong else { return message.to_owned() };
    let typed = field.map(|field| field.typed).filter(|typed| !typed.is_empty());
    let wanted = wanted(expected);
    match typed {
        // A release such as 3.6 was typed without quotes, so show it with them.
        Some(number) if wanted == TEXT && number.starts_with(char::is_numeric) => {
            format!("{subject} must be {TEXT}, as in \"{}\"", shortened(number))
        }
        _ => {
            format!("{subject} must be {wanted}, not {}", shortened(typed.unwrap_or(given(wrong))))
        }
    }
}

/// Rewords what serde expected.
fn wanted(expected: &str) -> String {
    let length = expected.strip_prefix("a tuple of size ");
    if let Some(length) = length.or(expected.strip_prefix("an array of length ")) {
        return format!("a list of {length} values");
    }

    let has = |word| expected.split(' ').any(|part| part == word);
    let plain = match expected {
        "u8" => "a whole number from 0 to 255",
        "a nonzero u8" => "a whole number from 1 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" | "usize" => "a whole number from 0 up",
        "i8" => "a whole number from -128 to 127",
        "i16" => "a whole number from -32768 to 32767",
        "i32" => "a whole number from -2147483648 to 2147483647",
        "i64" | "isize" => "a whole number",
        "f32" | "f64" => "a number",
        "a boolean" => "true or false",
        "a string" | "a borrowed string" | "a character" | "string or map" => TEXT,
        "unit" => "null",
        "a sequence" => LIST,
        _ if has("nonzero") => "a whole number from 1 up",
        _ if has("tuple") => LIST,
        _ if has("struct") || has("tagged") || has("map") => OBJECT,
        _ if has("enum") || has("variant") || has("identifier") => TEXT,
        own_words => own_words,
    };
    plain.to_owned()
}

/// Rewords what serde found.
fn given(found: &str) -> &str {
    let kinds = ["string ", "integer ", "floating point ", "boolean ", "character "];
    if let Some(value) = kinds.iter().find_map(|kind| found.strip_prefix(kind)) {
        return value.trim_matches('`');
    }

    match found {
        "sequence" | "tuple variant" => "a list",
        "map" | "newtype variant" | "struct variant" => "an object",
        "unit value" => "null",
        "unit variant" => "a name alone",
        other => other,
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(MAX_QUOTED) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::Action;
    use crate::bounds::Clock;

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    #[expect(dead_code, reason = "only the errors are read")]
    struct Sample {
        name: String,
        count: Option<u8>,
        clock: Option<Clock>,
        action: Option<Action>,
    }

    fn refusal(text: &str) -> Error {
        serde_json::from_str::<Sample>(text).expect_err(text)
    }

    #[test]
    fn each_kind_of_mistake_has_its_own_words() {
        for (text, expected) in [
            ("", "there is no JSON"),
            ("{\"name\": \"a", "the JSON ends before its closing quote or bracket"),
            ("{}", "the field `name` is missing"),
            ("3", "the value must be an object in { }, not 3"),
            ("[]", "the value must be an object in { }, not a list of 0"),
            ("{\"name\": 2.10}", "`name` must be text in double quotes, as in \"2.10\""),
            ("{\"name\": []}", "`name` must be text in double quotes, not a list"),
            ("{\"count\": 256}", "`count` must be a whole number from 0 to 255, not 256"),
            ("{\"count\": \"2\"}", "`count` must be a whole number from 0 to 255, not \"2\""),
            ("{\"count\": 3.6.1}", "`count` must be a whole number from 0 to 255, not 3.6"),
            ("{\"clock\": \"fast\"}", "unknown name `fast` (known here: `slow` or `exact`)"),
            ("{\"clock\": 1}", "the value must be a name in double quotes, not 1"),
            ("{\"name\": \"a\", \"name\": \"b\"}", "the field `name` appears twice"),
            ("{\"name\": \"a\",}", "JSON allows no comma before a closing bracket"),
            ("{\"name\": klog}", "`klog` is not JSON, where text needs double quotes"),
            ("{\"name\": three}", "`three` is not JSON, where text needs double quotes"),
            ("sasl.password=x", "the text is not JSON, which begins with `{`"),
            ("{name: 1}", "the name of a field needs double quotes"),
            ("{'name': 1}", "JSON needs straight double quotes"),
            ("{“name”: 1}", "JSON needs straight double quotes"),
            ("```json\n{}", "the backticks of Markdown are not JSON"),
            ("{\n// why\n}", "JSON allows no comments"),
        ] {
            assert_eq!(problem(&refusal(text), text), expected, "{text}");
        }
    }

    #[test]
    fn an_error_at_the_end_of_an_object_does_not_blame_its_last_field() {
        let text = "{\"action\":\n{\"kind\": \"produce\", \"broker\": -1, \"acks\": \"all\"}}";
        let said = problem_with_place(&refusal(text), text);

        assert!(said.starts_with("line 2, column "), "{said}");
        assert!(said.ends_with(": the value must be a whole number from 0 to 255, not -1"));
    }
}
