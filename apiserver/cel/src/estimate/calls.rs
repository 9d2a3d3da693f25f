//! The estimated costs of calls, from the sizes of their arguments. Clusters have to agree on the estimates: an
//! expression that one cluster accepts, the others accept as well.

use super::{NodeEstimate, Range};
use crate::{
    program::cost::{AUTHORIZATION, REGEX, TEXT},
    types::Type,
};

/// The length of a regular expression behind the name of a format.
const FORMAT_REGEX_CHARS: f64 = 128.0;
const FORMAT_NAME_CHARS: u64 = 64;

/// The cost of a call without its arguments, and the size of its result if something is known of it.
pub(super) fn cost(function: &str, overload: &str, args: &[NodeEstimate]) -> (Range, Option<Range>) {
    let size = |index: usize| args.get(index).map_or(Range::UNKNOWN, NodeEstimate::size);
    let one = Range::fixed(1);
    match function {
        "check" => (Range::fixed(AUTHORIZATION), None),
        "fieldSelector" | "labelSelector" => {
            (Range::fixed(10).add(size(1).by(TEXT)).add(size(1).by(0.5).by(50.0)), None)
        }
        "isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf" | "includes" => {
            (traversal(function, args), None)
        }
        "url" | "jsonpatch.escapeKey" | "lowerAscii" | "upperAscii" | "substring" | "trim" => {
            (size(0).by(TEXT), Some(size(0)))
        }
        "replace" => (size(0).by(2.0 * TEXT), Some(replaced(size(0), size(1), size(2)))),
        "split" => {
            let limit = args.get(2).and_then(|limit| limit.number).map(|limit| limit as u64);
            (size(0).by(2.0 * TEXT), Some(Range { min: 0, max: limit.unwrap_or(size(0).max) }))
        }
        "join" => {
            let count = size(0);
            let mut length = count.times(args.first().map_or(Range::UNKNOWN, NodeEstimate::item_size));
            if args.len() > 1 {
                let separators = Range { min: count.min.saturating_sub(1), max: count.max.saturating_sub(1) };
                length = length.add(size(1).times(separators));
            }
            (length.by(TEXT), Some(length))
        }
        "find" | "findAll" => (regex(size(0), size(1)), Some(Range { min: 0, max: size(0).max })),
        "matches" => (regex(size(0), size(1)), None),
        "ip" if overload == "cidr_ip" => (one, None),
        "ip" | "cidr" | "isIP" | "isCIDR" | "quantity" | "isQuantity" | "semver" | "isSemver" => {
            (size(0).by(TEXT), None)
        }
        "ip.isCanonical" => (size(0).by(2.0 * TEXT), None),
        "containsIP" | "containsCIDR" => {
            let bytes = Range { min: 4, max: 16 };
            let mut cost = bytes.add(bytes).by(TEXT);
            if function == "containsCIDR" {
                cost = cost.add(bytes.by(TEXT)).add(one);
            }
            let reads = if overload.ends_with("_string") { size(1).by(TEXT) } else { Range::fixed(0) };
            (cost.add(reads), None)
        }
        "validate" => (size(1).by(TEXT).by(FORMAT_REGEX_CHARS * REGEX), None),
        "sets.contains" | "sets.intersects" => (size(0).times(size(1)).add(one), None),
        "sets.equivalent" => (size(0).times(size(1)).by(2.0).add(one), None),
        "slice" | "flatten" | "lists.range" | "reverse" | "distinct" | "sort" | "@sortByAssociatedKeys" => {
            lists(function, overload, args)
        }
        "_==_" if args.len() == 2 && args[0].ty == args[1].ty => match args[0].ty.name() {
            "kubernetes.NamedFormat" => (Range { min: 1, max: FORMAT_NAME_CHARS }.by(TEXT), None),
            "kubernetes.URL" => (Range { min: 1, max: size(1).max }.by(TEXT), None),
            name if name.starts_with("kubernetes.") || name.starts_with("net.") => (one, None),
            _ => (smaller(size(0), size(1)), None),
        },
        "_==_" | "_!=_" => (smaller(size(0), size(1)), None),
        _ => by_overload(overload, args, size),
    }
}

fn by_overload(overload: &str, args: &[NodeEstimate], size: impl Fn(usize) -> Range) -> (Range, Option<Range>) {
    let one = Range::fixed(1);
    match overload {
        "string_format" => (size(0).by(TEXT), None),
        "string_to_bytes" => (size(0).by(TEXT), Some(Range { min: size(0).min, max: size(0).max.saturating_mul(4) })),
        "bytes_to_string" => (size(0).by(TEXT), Some(Range { min: size(0).min / 4, max: size(0).max })),
        "strings_quote" => {
            let length = size(0).times(Range { min: 1, max: 2 }).add(Range::fixed(2));
            (size(0).by(TEXT), Some(length))
        }
        "starts_with_string" | "ends_with_string" => (size(1).by(TEXT), None),
        "in_list" => (size(1), None),
        "contains_string" => (size(0).by(TEXT).times(size(1).by(TEXT)), None),
        "add_list" => (one, Some(size(0).add(size(1)))),
        "add_string" | "add_bytes" => {
            let sum = size(0).add(size(1));
            (sum.by(TEXT), Some(sum))
        }
        _ if args.len() == 2 && (overload.starts_with("less_") || overload.starts_with("greater_")) => {
            let reads = overload.ends_with("_string") || overload.ends_with("_bytes");
            (if reads { smaller(size(0), size(1)) } else { one }, None)
        }
        _ => (one, None),
    }
}

/// Both are read as far as the shorter one goes.
fn smaller(a: Range, b: Range) -> Range {
    let max = a.max.min(b.max);
    Range { min: max.min(1), max }.by(TEXT)
}

/// An empty text costs something as well if the expression is long.
fn regex(text: Range, pattern: Range) -> Range {
    text.add(Range::fixed(1)).by(TEXT).times(pattern.by(REGEX))
}

fn traversal(function: &str, args: &[NodeEstimate]) -> Range {
    let Some(target) = args.first() else { return Range::fixed(1) };
    let one = Range::fixed(1);
    match &target.ty {
        Type::List(item) if matches!(**item, Type::Text | Type::Bytes) => {
            target.size().times(one.add(target.item_size().by(TEXT)))
        }
        Type::Text if function != "includes" => target.size().by(TEXT),
        _ => target.size(),
    }
}

/// The length of a text after a replacement. What is replaced and what comes for it may be of any length within the bounds.
fn replaced(text: Range, old: Range, new: Range) -> Range {
    let end = |text: u64, old: u64, new: u64, stays: bool| {
        let (count, kept) = match old {
            0 => (text.saturating_add(1), text),
            _ if stays => (0, text),
            _ => (text.div_ceil(old), 0),
        };
        count.saturating_mul(new).saturating_add(kept)
    };
    Range {
        min: end(text.min, old.max, new.min, old.max <= new.min),
        max: end(text.max, old.min, new.max, new.max <= old.min),
    }
}

/// Functions that make a list.
fn lists(function: &str, overload: &str, args: &[NodeEstimate]) -> (Range, Option<Range>) {
    let size = args.first().map_or(Range::UNKNOWN, NodeEstimate::size);
    let number = |index: usize, default: u64| {
        let number = args.get(index).and_then(|arg| arg.number);
        number.map_or(default, |number| u64::try_from(number).unwrap_or(0))
    };
    let (factor, size) = match function {
        "slice" => (1.0, Range::fixed(number(2, size.max).wrapping_sub(number(1, 0)))),
        "lists.range" => (1.0, Range::fixed(number(0, u64::MAX))),
        "flatten" if args.len() > 1 => (number(1, u64::MAX) as f64, size),
        "reverse" | "flatten" => (1.0, size),
        _ => {
            let size = if function.starts_with('@') { args.get(1).map_or(size, NodeEstimate::size) } else { size };
            let of_text = ["list_string_", "list_bytes_"].iter().any(|start| overload.starts_with(start));
            (if of_text { 2.0 + TEXT } else { 2.0 }, size.times(size))
        }
    };
    (size.by(factor).add(Range::fixed(11)), Some(size))
}
