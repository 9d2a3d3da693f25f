//! Expands the `macro_rules!` macros that declare public items, such as the tables of bugs and of errors.
//!
//! Only what such tables need is supported: a `meta` fragment takes the rest of its brackets, every other fragment takes
//! one token tree, and the first rule that matches is used. A macro is known from its definition on, in reading order.

use proc_macro2::{Delimiter, Group, Ident, Span, TokenStream, TokenTree};

/// The rules of a macro, as pairs of a pattern and a template.
pub struct Macro(Vec<(Vec<Piece>, Vec<Piece>)>);

enum Piece {
    Token(TokenTree),
    Group(Delimiter, Vec<Piece>),
    Variable { name: String, takes_rest: bool },
    Repetition { body: Vec<Piece>, separator: Option<TokenTree> },
}

/// What a variable matched.
struct Capture {
    name: String,
    /// The index in each enclosing repetition, outermost first.
    rounds: Vec<usize>,
    tokens: Vec<TokenTree>,
}

impl Macro {
    /// Returns `None` if the macro declares nothing public. `library` is what `$crate` stands for.
    pub fn parse(rules: TokenStream, library: &str) -> Option<Self> {
        let parts = rules.clone().into_iter().filter_map(|token| match token {
            TokenTree::Group(group) => Some(group.stream()),
            _ => None,
        });
        let parts: Vec<TokenStream> = parts.collect();
        let rule =
            |pair: &[TokenStream; 2]| (pieces(pair[0].clone(), library, true), pieces(pair[1].clone(), library, false));
        has_pub(rules).then(|| Self(parts.as_chunks().0.iter().map(rule).collect()))
    }

    /// Returns `None` if no rule matches.
    pub fn expand(&self, arguments: TokenStream) -> Option<TokenStream> {
        let arguments: Vec<TokenTree> = arguments.into_iter().collect();
        self.0.iter().find_map(|(pattern, template)| {
            let mut captures = Vec::new();
            let rest = consume(pattern, &arguments, &[], &mut captures)?;
            rest.is_empty().then(|| fill(template, &captures, &[]))
        })
    }
}

fn has_pub(tokens: TokenStream) -> bool {
    tokens.into_iter().any(|token| match token {
        TokenTree::Group(group) => has_pub(group.stream()),
        token => is(&token, "pub"),
    })
}

fn is(token: &TokenTree, text: &str) -> bool {
    token.to_string() == text
}

fn pieces(tokens: TokenStream, library: &str, is_pattern: bool) -> Vec<Piece> {
    let mut found = Vec::new();
    let mut tokens = tokens.into_iter();
    while let Some(token) = tokens.next() {
        let after_dollar = if is(&token, "$") { tokens.next() } else { None };
        found.push(match (token, after_dollar) {
            (_, Some(TokenTree::Group(group))) => {
                let separator = tokens.next().filter(|mark| !["*", "+", "?"].iter().any(|operator| is(mark, operator)));
                if separator.is_some() {
                    tokens.next();
                }
                Piece::Repetition { body: pieces(group.stream(), library, is_pattern), separator }
            }
            (_, Some(name)) if is(&name, "crate") => Piece::Token(Ident::new(library, Span::call_site()).into()),
            (_, Some(name)) => {
                let takes_rest = is_pattern && tokens.nth(1).is_some_and(|fragment| is(&fragment, "meta"));
                Piece::Variable { name: name.to_string(), takes_rest }
            }
            (TokenTree::Group(group), None) => {
                Piece::Group(group.delimiter(), pieces(group.stream(), library, is_pattern))
            }
            (token, None) => Piece::Token(token),
        });
    }
    found
}

/// Matches `pattern` against the beginning of `input`, and returns the rest.
fn consume<'a>(
    pattern: &[Piece],
    mut input: &'a [TokenTree],
    rounds: &[usize],
    captures: &mut Vec<Capture>,
) -> Option<&'a [TokenTree]> {
    for piece in pattern {
        input = match piece {
            Piece::Token(expected) => after(expected, input)?,
            Piece::Group(delimiter, inner) => {
                let (TokenTree::Group(group), rest) = input.split_first()? else { return None };
                let content: Vec<TokenTree> = group.stream().into_iter().collect();
                let matches = group.delimiter() == *delimiter && consume(inner, &content, rounds, captures)?.is_empty();
                matches.then_some(rest)?
            }
            Piece::Variable { name, takes_rest } => {
                let (taken, rest) = input.split_at_checked(if *takes_rest { input.len() } else { 1 })?;
                captures.push(Capture { name: name.clone(), rounds: rounds.to_vec(), tokens: taken.to_vec() });
                rest
            }
            Piece::Repetition { body, separator } => {
                for round in 0.. {
                    let kept = captures.len();
                    let start = separator.as_ref().filter(|_| round > 0).map_or(Some(input), |mark| after(mark, input));
                    match start.and_then(|start| consume(body, start, &[rounds, &[round]].concat(), captures)) {
                        Some(rest) if rest.len() < input.len() => input = rest,
                        _ => {
                            captures.truncate(kept);
                            break;
                        }
                    }
                }
                input
            }
        };
    }
    Some(input)
}

fn after<'a>(expected: &TokenTree, input: &'a [TokenTree]) -> Option<&'a [TokenTree]> {
    let (first, rest) = input.split_first()?;
    is(first, &expected.to_string()).then_some(rest)
}

fn fill(template: &[Piece], captures: &[Capture], rounds: &[usize]) -> TokenStream {
    let mut out = TokenStream::new();
    for piece in template {
        match piece {
            Piece::Token(token) => out.extend([token.clone()]),
            Piece::Group(delimiter, inner) => {
                out.extend([TokenTree::from(Group::new(*delimiter, fill(inner, captures, rounds)))]);
            }
            Piece::Variable { name, .. } => {
                let capture = captures.iter().find(|c| c.name == *name && rounds.starts_with(&c.rounds));
                out.extend(capture.into_iter().flat_map(|capture| capture.tokens.clone()));
            }
            Piece::Repetition { body, separator } => {
                let used = captures.iter().filter(|capture| mentions(body, &capture.name));
                let last = used.filter_map(|capture| capture.rounds.strip_prefix(rounds)?.first()).max();
                for round in 0..last.map_or(0, |last| last + 1) {
                    out.extend(separator.clone().filter(|_| round > 0));
                    out.extend(fill(body, captures, &[rounds, &[round]].concat()));
                }
            }
        }
    }
    out
}

fn mentions(template: &[Piece], variable: &str) -> bool {
    template.iter().any(|piece| match piece {
        Piece::Token(_) => false,
        Piece::Variable { name, .. } => name == variable,
        Piece::Group(_, body) | Piece::Repetition { body, .. } => mentions(body, variable),
    })
}
