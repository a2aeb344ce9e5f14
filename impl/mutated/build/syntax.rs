//! Generated syntax mutants: a swapped operator, a negated condition, a deleted statement or match
//! arm, an early return.
//!
//! All of them are compiled into one build, each behind its own switch, so that hundreds can be
//! tested for the cost of one compilation.

use quote::{ToTokens, quote};
use syn::parse_quote;
use syn::{Arm, BinOp, Block, Expr, ImplItem, Item, Pat, ReturnType, Signature, Stmt, UnOp};

/// Path prefixes of the protocol code. Storage, codecs, and the dispatch and invariants in
/// `replica.rs` are not mutated.
const MUTATED: [&str; 2] = ["replica/", "controller.rs"];

/// These functions are not mutated, because they hold assertions and no protocol rules.
const SKIPPED_FUNCTIONS: [&str; 2] = ["assert_invariants", "is_ordered"];

pub fn is_mutated(file: &str) -> bool {
    MUTATED.iter().any(|prefix| file.starts_with(prefix)) && !file.contains("tests")
}

/// Returns the file's text with all its mutants woven in. Their names are appended to `names`.
pub fn mutate(file: &str, text: &str, names: &mut Vec<String>) -> Result<String, syn::Error> {
    let mut parsed = syn::parse_file(text)?;
    let mut mutator = Mutator { function: String::new(), file, names };
    parsed.items.iter_mut().for_each(|item| mutator.item(item));
    Ok(parsed.into_token_stream().to_string())
}

struct Mutator<'a> {
    file: &'a str,
    /// The function being mutated.
    function: String,
    names: &'a mut Vec<String>,
}

/// Formats tokens with roughly conventional spacing, shortened to 70 characters.
fn display(tokens: &impl ToTokens) -> String {
    // A placeholder protects the space after `&&` from the rule for `& `.
    let mut text = tokens.to_token_stream().to_string().replace("&& ", "&&\u{1}");
    for (wide, close) in [
        (" . ", "."),
        (" :: ", "::"),
        ("& ", "&"),
        ("* ", "*"),
        ("! ", "!"),
        (" (", "("),
        ("( ", "("),
        (" )", ")"),
        (" ,", ","),
        (" ;", ";"),
        (" ?", "?"),
        ("| |", "||"),
    ] {
        text = text.replace(wide, close);
    }
    let text = text.replace('\u{1}', " ");
    let mut short: String = text.chars().take(70).collect();
    if short.len() < text.len() {
        short += "...";
    }
    short
}

impl Mutator<'_> {
    /// Registers a mutant and returns the condition that is true while it is enabled.
    ///
    /// That condition is a call such as `crate::mutant::on(7)`, with the mutant's index in `names`.
    fn on(&mut self, description: &str) -> Expr {
        let number = self.names.len();
        self.names.push(format!("{}::{}: {description}", self.file, self.function));
        parse_quote!(crate::mutant::on(#number))
    }

    fn item(&mut self, item: &mut Item) {
        match item {
            Item::Fn(function) => self.function(&function.sig, &mut function.block),
            Item::Impl(block) => {
                for item in &mut block.items {
                    if let ImplItem::Fn(function) = item {
                        self.function(&function.sig, &mut function.block);
                    }
                }
            }
            _ => {}
        }
    }

    fn function(&mut self, signature: &Signature, block: &mut Block) {
        let name = signature.ident.to_string();
        if signature.constness.is_some() || SKIPPED_FUNCTIONS.contains(&&*name) {
            return;
        }
        self.function = name;
        self.block(block);
        for (value, label) in trivial_returns(&signature.output) {
            let on = self.on(&format!("returns {label} early"));
            block.stmts.insert(0, parse_quote!(if #on { return #value; }));
        }
    }

    fn block(&mut self, block: &mut Block) {
        for statement in &mut block.stmts {
            match statement {
                Stmt::Local(local) => {
                    if let Some(init) = &mut local.init {
                        self.expression(&mut init.expr);
                        if let Some((_, diverge)) = &mut init.diverge {
                            self.expression(diverge);
                        }
                    }
                }
                Stmt::Expr(expression, end) => {
                    let original = expression.clone();
                    self.expression(expression);
                    // `end` is the semicolon. An expression without one may be the block's value.
                    if end.is_some() && is_removable(&original) {
                        let on = self.on(&format!("without `{}`", display(&original)));
                        let current = expression.clone();
                        *statement = parse_quote!(if !#on { #current; });
                    }
                }
                Stmt::Item(_) | Stmt::Macro(_) => {}
            }
        }
    }

    /// Mutates the subexpressions, then the expression itself.
    ///
    /// For example, `a == b` becomes `(if on(7) { a != b } else { a == b })`.
    fn expression(&mut self, expression: &mut Expr) {
        let original = expression.clone();
        self.subexpressions(expression);
        // Each mutant is a description and a replacement. A chain with a `let` gets none, because a
        // `let` is allowed only directly in a condition, and not inside the parentheses of a
        // switch.
        let others: Vec<(String, Expr)> = match &original {
            Expr::Binary(binary) if !has_let(&original) => {
                let other = |op: &BinOp| {
                    let mut changed = binary.clone();
                    changed.op = *op;
                    (
                        format!("`{}` as `{}`", display(&original), display(op)),
                        Expr::Binary(changed),
                    )
                };
                operators(&binary.op).iter().map(other).collect()
            }
            Expr::Unary(unary) if matches!(unary.op, UnOp::Not(_)) => {
                // A second `!` cancels the first.
                vec![(format!("`{}` without `!`", display(&original)), parse_quote!(!#original))]
            }
            _ => return,
        };
        for (description, other) in others {
            let on = self.on(&description);
            let current = expression.clone();
            *expression = parse_quote!((if #on { #other } else { #current }));
        }
    }

    /// Negates a condition that has no operator; operators have their own mutants.
    ///
    /// For example, `is_full` becomes `(on(7) != is_full)`.
    fn condition(&mut self, condition: &mut Expr) {
        let original = condition.clone();
        self.expression(condition);
        let is_plain = matches!(
            original,
            Expr::MethodCall(_) | Expr::Call(_) | Expr::Path(_) | Expr::Field(_) | Expr::Macro(_)
        );
        if is_plain {
            let on = self.on(&format!("`!({})`", display(&original)));
            let current = condition.clone();
            *condition = parse_quote!((#on != #current));
        }
    }

    /// Adds mutants that skip an arm, or ignore its guard. An arm without a guard can be skipped
    /// only if a wildcard keeps the match exhaustive.
    fn arms(&mut self, arms: &mut [Arm]) {
        let is_wildcard = |arm: &Arm| matches!(arm.pat, Pat::Wild(_)) && arm.guard.is_none();
        let has_wildcard = arms.iter().any(is_wildcard);
        for arm in arms {
            self.expression(&mut arm.body);
            let description = format!("without the arm `{}`", display(&arm.pat));
            match &mut arm.guard {
                Some((_, guard)) if !has_let(guard) => {
                    self.condition(guard);

                    // While this mutant is enabled, the guard is false.
                    let off = self.on(&description);
                    let current = guard.clone();
                    **guard = parse_quote!((!#off && #current));

                    // While this one is, the guard is true.
                    let on = self.on("the arm without its guard");
                    let current = guard.clone();
                    **guard = parse_quote!((#on || #current));
                }
                None if has_wildcard && !matches!(arm.pat, Pat::Wild(_)) => {
                    let off = self.on(&description);
                    arm.guard = Some((parse_quote!(if), Box::new(parse_quote!(!#off))));
                }
                _ => {}
            }
        }
    }

    /// Mutates each direct part of an expression. The kinds that are not listed are left unchanged.
    fn subexpressions(&mut self, expression: &mut Expr) {
        match expression {
            Expr::Binary(binary) => {
                self.expression(&mut binary.left);
                self.expression(&mut binary.right);
            }
            Expr::Unary(unary) => self.expression(&mut unary.expr),
            Expr::If(branch) => {
                self.condition(&mut branch.cond);
                self.block(&mut branch.then_branch);
                if let Some((_, other)) = &mut branch.else_branch {
                    self.expression(other);
                }
            }
            Expr::Match(matching) => {
                self.expression(&mut matching.expr);
                self.arms(&mut matching.arms);
            }
            Expr::MethodCall(call) => {
                self.expression(&mut call.receiver);
                call.args.iter_mut().for_each(|element| self.expression(element));
            }
            Expr::Call(call) => call.args.iter_mut().for_each(|element| self.expression(element)),
            Expr::Tuple(tuple) => {
                tuple.elems.iter_mut().for_each(|element| self.expression(element));
            }
            Expr::Array(array) => {
                array.elems.iter_mut().for_each(|element| self.expression(element));
            }
            Expr::Struct(literal) => {
                literal.fields.iter_mut().for_each(|element| self.expression(&mut element.expr));
            }
            Expr::Closure(closure) => self.expression(&mut closure.body),
            Expr::Block(block) => self.block(&mut block.block),
            Expr::ForLoop(for_loop) => self.block(&mut for_loop.body),
            Expr::While(while_loop) => self.block(&mut while_loop.body),
            Expr::Paren(paren) => self.expression(&mut paren.expr),
            Expr::Reference(reference) => self.expression(&mut reference.expr),
            Expr::Return(returning) => {
                returning.expr.iter_mut().for_each(|element| self.expression(element));
            }
            Expr::Assign(assignment) => self.expression(&mut assignment.right),
            Expr::Let(binding) => self.expression(&mut binding.expr),
            Expr::Try(question) => self.expression(&mut question.expr),
            Expr::Cast(cast) => self.expression(&mut cast.expr),
            _ => {}
        }
    }
}

/// Whether a chain of conditions contains a `let`.
fn has_let(expression: &Expr) -> bool {
    match expression {
        Expr::Let(_) => true,
        Expr::Binary(binary) => has_let(&binary.left) || has_let(&binary.right),
        _ => false,
    }
}

/// Whether the code still compiles without this statement. Assertions are never deleted.
fn is_removable(expression: &Expr) -> bool {
    match expression {
        Expr::MethodCall(call) if SKIPPED_FUNCTIONS.iter().any(|name| call.method == name) => false,
        Expr::MethodCall(_) | Expr::Call(_) | Expr::Assign(_) => true,
        // This is meant for `+=` and the like, for which `operators` has no replacement.
        Expr::Binary(binary) => operators(&binary.op).is_empty(),
        _ => false,
    }
}

/// The replacements for an operator.
fn operators(operator: &BinOp) -> Vec<BinOp> {
    match operator {
        BinOp::Lt(_) => vec![parse_quote!(<=), parse_quote!(>)],
        BinOp::Le(_) => vec![parse_quote!(<), parse_quote!(>)],
        BinOp::Gt(_) => vec![parse_quote!(>=), parse_quote!(<)],
        BinOp::Ge(_) => vec![parse_quote!(>), parse_quote!(<)],
        BinOp::Eq(_) => vec![parse_quote!(!=)],
        BinOp::Ne(_) => vec![parse_quote!(==)],
        BinOp::And(_) => vec![parse_quote!(||)],
        BinOp::Or(_) => vec![parse_quote!(&&)],
        BinOp::Add(_) => vec![parse_quote!(-)],
        BinOp::Sub(_) => vec![parse_quote!(+)],
        _ => Vec::new(),
    }
}

/// The trivial values that a function could return, each with its description.
fn trivial_returns(output: &ReturnType) -> Vec<(proc_macro2::TokenStream, &'static str)> {
    let ReturnType::Type(_, return_type) = output else { return vec![(quote!(), "nothing")] };
    let text = return_type.to_token_stream().to_string();
    let plain = ["Offset", "usize", "u32", "Vec <", "BTreeSet <", "BTreeMap <"];
    if text == "bool" {
        vec![(quote!(true), "true"), (quote!(false), "false")]
    } else if text.starts_with("Option <") {
        vec![(quote!(None), "None")]
    } else if plain.iter().any(|plain| text.starts_with(plain)) {
        vec![(quote!(Default::default()), "zero")]
    } else {
        Vec::new()
    }
}
