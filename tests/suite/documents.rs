//! Checks that the files, items and ids that the documents mention exist.

use klog_support::{files, read, root, run_in_shell};

/// Returns the inline code spans of a document, with their line numbers.
fn code_spans(text: &str) -> Vec<(usize, &str)> {
    let mut in_block = false;
    let mut found = Vec::new();
    for (i, line) in text.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            in_block = !in_block;
        } else if !in_block {
            // Every second piece between backticks is code.
            found.extend(line.split('`').skip(1).step_by(2).map(|code| (i + 1, code)));
        }
    }
    found
}

/// Returns whether a source file defines an item or a rule of this name. The model's rules are
/// declared in the macro `rules!`, each as `name: fn(..)`.
fn defines(source: &str, name: &str) -> bool {
    let is_rule = source.contains("rules! {") && source.contains(&format!("    {name}: fn("));
    let is_defined_as = |keyword: &str| {
        let head = format!("{keyword} {name}");
        source.match_indices(&head).any(|(at, _)| {
            // `fn advance_hw` does not define `advance`.
            let rest = &source[at + head.len()..];
            !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_')
        })
    };
    let keywords = ["fn", "struct", "enum", "trait", "const", "mod", "static"];
    is_rule || keywords.into_iter().any(is_defined_as)
}

/// Splits `path/to/file.rs::item` into path and item. The path may omit leading folders.
fn item_of(code: &str) -> Option<(&str, &str)> {
    let (path, item) = code.split_once(".rs::")?;
    Some((&code[..path.len() + ".rs".len()], item))
}

/// Returns whether a piece of code names a file of the project.
fn is_path(code: &str) -> bool {
    let endings = [".rs", ".md", ".toml", ".json", ".jsonl", ".svg"];
    let plain = |c: char| c.is_alphanumeric() || "/._-".contains(c);
    code.contains('/')
        && code.chars().all(plain)
        && endings.iter().any(|ending| code.ends_with(ending))
}

#[test]
fn every_file_and_function_that_a_document_names_exists() {
    let sources = files(".rs");
    let mut items = 0;
    let mut gone = Vec::new();
    for document in files(".md") {
        let text = read(&document);
        for (line, code) in code_spans(&text) {
            let exists = |path: &str| root().join(path).is_file();
            let found = match item_of(code) {
                Some((path, item)) => {
                    items += 1;
                    let has_path =
                        |file: &&String| *file == path || file.ends_with(&format!("/{path}"));
                    sources.iter().filter(has_path).any(|file| defines(&read(file), item))
                }
                None => !is_path(code) || exists(code),
            };
            if !found {
                gone.push(format!("{document}:{line}: `{code}`"));
            }
        }
    }
    assert!(gone.is_empty(), "\n{}", gone.join("\n"));
    // A low count would mean that this test no longer recognises the citations.
    assert!(items > 50, "only {items} functions are named");
}

/// Hyphenated words in a code span count as the id of a fault, scenario, property or flag. A source
/// may spell such an id with underscores, as the field behind a flag does.
#[test]
fn every_id_that_a_document_names_is_in_a_source() {
    let sources = [".rs", ".spec", ".java", ".py", ".toml", ".json", "drills.jsonl"]
        .into_iter()
        .flat_map(files);
    let sources = sources.map(|file| read(&file)).collect::<String>().replace('_', "-");
    let is_id = |code: &str| code.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'));
    for document in files(".md") {
        for (line, code) in code_spans(&read(&document)) {
            let known =
                !is_id(code) || !code.contains('-') || sources.contains(code.trim_matches('-'));
            assert!(known, "{document}:{line}: `{code}`");
        }
    }
}

#[test]
fn a_name_that_is_gone_is_found() {
    let source = "pub fn advance_hw(\n) {}\nstruct Leader;\n";
    assert!(defines(source, "advance_hw") && defines(source, "Leader"));
    assert!(!defines(source, "advance") && !defines(source, "retreat_hw"));
    assert_eq!(item_of("impl/src/a.rs::f"), Some(("impl/src/a.rs", "f")));
    assert!(is_path("docs/limits.md") && !is_path("a/b") && !is_path("cargo run --bin x.rs"));
    let text = "a `b` c `d/e.rs::f`\n```\n`g`\n```\n";
    assert_eq!(code_spans(text), [(1, "b"), (1, "d/e.rs::f")]);
}

/// Returns the contents of a document's fenced blocks, each with its language.
fn blocks(text: &str) -> Vec<(&str, &str)> {
    text.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n')).collect()
}

/// Returns the paths of the pages that the manual's contents list under "Guides".
fn guides() -> Vec<String> {
    let contents = read("docs/README.md");
    let section = contents.split("## Guides").nth(1).unwrap().split("\n## ").next().unwrap();
    assert!(section.contains("(running-kafka.md)"));
    let links = section.split("](").skip(1).filter_map(|rest| rest.split_once(')'));
    links.map(|(page, _)| format!("docs/{page}")).collect()
}

#[test]
fn each_guide_begins_with_a_command_and_its_output() {
    for guide in guides() {
        let start = read(&guide).lines().take(20).collect::<Vec<_>>().join("\n");

        // The command is the block that ends just before the first block of output.
        let before_output = start.split_once("```\n\n```text\n").map(|(before, _)| blocks(before));
        let command = before_output.and_then(|blocks| blocks.last().map(|(_, command)| *command));
        let program = command.and_then(|command| command.split(' ').next());
        assert!(matches!(program, Some("check" | "conform" | "klog")), "{guide}");
    }
}

/// A command in an `sh` block needs nothing but the checkout, and the next block is its output.
#[test]
#[ignore = "slow"]
fn the_guides_show_what_their_commands_print() {
    let mut count = 0;
    for guide in guides() {
        for pair in blocks(&read(&guide)).windows(2) {
            let [("sh", command), (_, output)] = pair else { continue };
            let (program, arguments) = command.trim().split_once(' ').unwrap();
            let printed = run_in_shell(program, "", arguments).out;
            for line in output.lines() {
                assert!(printed.contains(line), "{guide}: `{command}` lacks `{line}`:\n{printed}");
            }
            count += 1;
        }
    }
    assert!(count > 5, "{count}");
}
