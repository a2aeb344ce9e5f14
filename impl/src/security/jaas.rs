//! Reads `sasl.jaas.config`, which has the form `MODULE FLAG NAME=VALUE ...;`.
//!
//! Kafka splits it with Java's `StreamTokenizer`, whose rules for words, quotes, escapes and
//! comments apply here too.

use std::iter::Peekable;
use std::str::Chars;

use klog_settings::Secret;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

const FORM: &str = "write MODULE required username=\"NAME\" password=\"PASSWORD\"; with the `;`";

enum Token {
    /// A word, or what stands between quotes.
    Text(String),
    /// Any other character. A number is no text, so it needs quotes.
    Sign(char),
}

/// Returns the user's name and password.
pub fn login(config: &str) -> Result<(String, Secret), &'static str> {
    use Token::{Sign, Text};

    let tokens = tokens(config);
    let [Text(_module), Text(flag), options @ .., Sign(';')] = &tokens[..] else {
        return Err(FORM);
    };
    if !FLAGS.contains(&flag.to_lowercase().as_str()) {
        return Err(FORM);
    }

    let mut username = None;
    let mut password = None;
    for option in options.chunks(3) {
        let [Text(name), Sign('='), Text(value)] = option else { return Err(FORM) };
        match name.as_str() {
            "username" => username = Some(value.clone()),
            "password" => password = Some(value.as_str().into()),
            _ => {}
        }
    }
    username.zip(password).ok_or("write a username and a password, each in quotes")
}

fn tokens(config: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut rest = config.chars().peekable();
    while let Some(first) = rest.next() {
        match first {
            ..=' ' => {}
            '/' => skip_comment(&mut rest),
            '"' | '\'' => tokens.push(Token::Text(quoted(&mut rest, first))),
            _ if begins_word(first) => {
                let mut word = String::from(first);
                while let Some(next) = rest.next_if(|next| continues_word(*next)) {
                    word.push(next);
                }
                tokens.push(Token::Text(word));
            }
            _ => tokens.push(Token::Sign(first)),
        }
    }
    tokens
}

fn begins_word(character: char) -> bool {
    matches!(character, 'a'..='z' | 'A'..='Z' | '_' | '$' | '\u{a0}'..)
}

fn continues_word(character: char) -> bool {
    begins_word(character) || matches!(character, '0'..='9' | '.' | '-')
}

fn is_line_end(character: char) -> bool {
    matches!(character, '\n' | '\r')
}

/// Skips what follows a `/`: up to `*/` after `/*`, and otherwise the rest of the line.
fn skip_comment(rest: &mut Peekable<Chars<'_>>) {
    if rest.next_if_eq(&'*').is_none() {
        while rest.next_if(|next| !is_line_end(*next)).is_some() {}
        return;
    }
    while let Some(character) = rest.next() {
        if character == '*' && rest.next_if_eq(&'/').is_some() {
            return;
        }
    }
}

/// Reads up to the closing quote, or to the end of the line.
fn quoted(rest: &mut Peekable<Chars<'_>>, quote: char) -> String {
    let mut text = String::new();
    while let Some(character) = rest.next().filter(|next| *next != quote && !is_line_end(*next)) {
        text.extend(if character == '\\' { escape(rest) } else { Some(character) });
    }
    text
}

/// Reads what follows a backslash.
fn escape(rest: &mut Peekable<Chars<'_>>) -> Option<char> {
    Some(match rest.next()? {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        first @ '0'..='7' => {
            // An octal number has as many digits as fit into a byte, and at most three.
            let mut code = first as u8 - b'0';
            for _ in 0..if first <= '3' { 2 } else { 1 } {
                let Some(digit) = rest.next_if(|next| next.is_digit(8)) else { break };
                code = code * 8 + (digit as u8 - b'0');
            }
            code.into()
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::login;

    /// The passwords are what Java 17's `StreamTokenizer` reads with Kafka's options.
    #[test]
    fn a_login_is_read_as_kafka_reads_it() {
        for (options, password) in [
            (r#"username="u" password="ab\"cd";"#, "ab\"cd"),
            (r#"username = 'u'password = 'a"b\\' ;"#, "a\"b\\"),
            (r#"password="a username='x';" username=u;"#, "a username='x';"),
            ("\tusername=u\npassword=a-1.b_$;", "a-1.b_$"),
            (r#"username=u password="\t\101\477\8\u";"#, "\tA'78u"),
            (r#"username=u /* password="a" */ password="/b"; // password="c""#, "/b"),
            ("username=u password=a old_password=b password=c;", "c"),
        ] {
            let login = login(&format!("a.Module REQUIRED {options}"));
            assert_eq!(login, Ok(("u".to_owned(), password.into())), "{options}");
        }
    }

    #[test]
    fn what_kafka_refuses_is_refused() {
        for config in [
            "M required username=u password=p",
            "M needed username=u password=p;",
            "required username=u password=p;",
            "M required username=u password=12;",
            "M required username=u password=a/b;",
            "M required username=u password=\"a\"b\";",
            "M required username=u;",
            "M required username=u password=p; M required username=v password=q;",
        ] {
            assert!(login(config).is_err(), "{config}");
        }
    }
}
