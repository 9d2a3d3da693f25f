//! Signatures as short text that does not depend on imports, names of parameters or lifetimes.

use std::collections::BTreeSet;

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use quote::ToTokens;
use syn::{Fields, FnArg, ReceiverKind, Signature, Type, parse_quote};

/// Such as `async(&self,&str)->Option<Pod>`.
pub fn of_function(function: &Signature) -> String {
    let parameter = |input: &FnArg| match input {
        FnArg::Receiver(receiver) => match &receiver.kind {
            ReceiverKind::Reference(_, _, Some(_)) => of_type(&parse_quote!(&mut Self)),
            ReceiverKind::Reference(..) => of_type(&parse_quote!(&Self)),
            ReceiverKind::Typed(_, typed) => of_type(typed),
            _ => "Self".to_owned(),
        }
        .replace("Self", "self"),
        FnArg::Typed(typed) => of_type(&typed.ty),
    };
    let parameters: Vec<String> = function.inputs.iter().map(parameter).collect();
    let asyncness = if function.asyncness.is_some() { "async" } else { "" };
    format!("{asyncness}({}){}", parameters.join(","), text(function.output.to_token_stream()))
}

/// Such as `(u64)` or `{id:u64}`.
pub fn of_variant(fields: &Fields) -> String {
    let field = |field: &syn::Field| match &field.ident {
        Some(name) => format!("{name}:{}", of_type(&field.ty)),
        None => of_type(&field.ty),
    };
    let list = fields.iter().map(field).collect::<Vec<_>>().join(",");
    match fields {
        Fields::Named(_) => format!("{{{list}}}"),
        Fields::Unnamed(_) => format!("({list})"),
        Fields::Unit => String::new(),
    }
}

pub fn of_type(ty: &Type) -> String {
    text(ty.to_token_stream())
}

/// Whether two signatures are equal but for names that `aliases` connects.
pub fn matches(released: &str, current: &str, aliases: &BTreeSet<(String, String)>) -> bool {
    let same = |(old, new): (&str, &str)| old == new || aliases.contains(&(old.to_owned(), new.to_owned()));
    let (old, new) = (released.split(|c| !is_in_name(c)), current.split(|c| !is_in_name(c)));
    released.replace(is_in_name, "") == current.replace(is_in_name, "") && old.zip(new).all(same)
}

fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The tokens without lifetimes, and with only the last segment of each path.
fn text(tokens: TokenStream) -> String {
    let mut out = String::new();
    let mut tokens = tokens.into_iter();
    while let Some(token) = tokens.next() {
        match token {
            TokenTree::Punct(mark) if mark.as_char() == '\'' => drop(tokens.next()),
            TokenTree::Punct(mark) if mark.as_char() == ':' && out.ends_with(':') => {
                out.pop();
                out.truncate(out.trim_end_matches(is_in_name).len());
            }
            TokenTree::Punct(mark) => out.push(mark.as_char()),
            TokenTree::Group(group) => {
                let (open, close) = if group.delimiter() == Delimiter::Bracket { ('[', ']') } else { ('(', ')') };
                out += &format!("{open}{}{close}", text(group.stream()));
            }
            // `+ use<..>` restores what a return type captured before the 2024 edition.
            TokenTree::Ident(word) if word == "use" => {
                out.pop();
                tokens.find(|token| matches!(token, TokenTree::Punct(mark) if mark.as_char() == '>'));
            }
            word => {
                out += if out.ends_with(is_in_name) { " " } else { "" };
                out += &word.to_string();
            }
        }
    }
    out.replace("<,", "<").replace(",>", ">").replace("<>", "").replace("+>", ">").trim_end_matches('+').to_owned()
}
