//! The implementations of functions, one file for each of Kubernetes' libraries. Their signatures are in
//! `check/functions.txt`.

pub(crate) mod authorizer;
pub(crate) mod format;
pub(crate) mod format_text;
pub(crate) mod lists;
pub(crate) mod net;
pub(crate) mod numbers;
mod operators;
mod optional;
pub(crate) mod patterns;
mod quantity;
pub(crate) mod regex;
mod regex_syntax;
pub(crate) mod semver;
mod sets;
mod text;
pub(crate) mod time;
pub(crate) mod urls;

use crate::value::{Error, Outcome, Value};

/// A function. The target of a call is its first argument. The type checker has checked the arguments, except
/// arguments whose type was unknown at that time.
pub(crate) type Function = for<'a> fn(&[Value<'a>]) -> Outcome<'a>;

type Find = fn(&str) -> Option<Function>;

/// The function of this name, for all its forms.
pub(crate) fn find(name: &str) -> Option<Function> {
    const LIBRARIES: [Find; 15] = [
        operators::find,
        numbers::find,
        time::find,
        text::find,
        format_text::find,
        lists::find,
        sets::find,
        regex::find,
        urls::find,
        quantity::find,
        net::find,
        format::find,
        semver::find,
        optional::find,
        authorizer::find,
    ];
    LIBRARIES.iter().find_map(|library| library(name))
}

fn texts<'v, const N: usize>(args: &'v [Value]) -> Result<[&'v str; N], Error> {
    let texts: Option<Vec<&str>> = args.iter().map(Value::as_text).collect();
    texts.and_then(|texts| texts.try_into().ok()).ok_or_else(Error::no_overload)
}

fn text<'v>(args: &'v [Value]) -> Result<&'v str, Error> {
    texts::<1>(args).map(|[text]| text)
}
