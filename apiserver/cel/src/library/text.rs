//! Strings. Places in them are counted in characters.

use super::{Function, lists, text, texts};
use crate::{
    constants::TEXT_BYTES_MAX,
    value::{Error, Outcome, Value},
};

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        "contains" => |args| texts(args).map(|[text, part]| Value::Bool(text.contains(part))),
        "startsWith" => |args| texts(args).map(|[text, part]| Value::Bool(text.starts_with(part))),
        "endsWith" => |args| texts(args).map(|[text, part]| Value::Bool(text.ends_with(part))),
        "lowerAscii" => |args| text(args).map(|text| Value::from(text.to_ascii_lowercase())),
        "upperAscii" => |args| text(args).map(|text| Value::from(text.to_ascii_uppercase())),
        "trim" => |args| text(args).map(|text| Value::from(text.trim().to_owned())),
        "strings.quote" => |args| text(args).map(|text| Value::from(quote(text))),
        "jsonpatch.escapeKey" => |args| {
            let escaped = text(args)?.replace('~', "~0").replace('/', "~1");
            Ok(Value::from(escaped))
        },
        "charAt" => |args| match args {
            [Value::Text(text), Value::Int(at)] => {
                let offset = byte_offset(text, *at)?;
                Ok(Value::from(text[offset..].chars().take(1).collect::<String>()))
            }
            _ => Err(Error::no_overload()),
        },
        "substring" => substring,
        "indexOf" => index_of,
        "lastIndexOf" => last_index_of,
        "replace" => replace,
        "split" => split,
        "join" => join,
        _ => return None,
    })
}

fn out_of_range(index: i64) -> Error {
    Error::new(format!("index out of range: {index}"))
}

/// The byte where a character begins; the end counts as one.
fn byte_offset(text: &str, index: i64) -> Result<usize, Error> {
    let wanted = usize::try_from(index).map_err(|_| out_of_range(index))?;
    let mut offsets = text.char_indices().map(|(at, _)| at).chain([text.len()]);
    offsets.nth(wanted).ok_or_else(|| out_of_range(index))
}

fn substring<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let (text, start, end) = match args {
        [Value::Text(text), Value::Int(start)] => (text, *start, None),
        [Value::Text(text), Value::Int(start), Value::Int(end)] => (text, *start, Some(*end)),
        _ => return Err(Error::no_overload()),
    };
    if let Some(end) = end.filter(|end| start > *end) {
        return Err(Error::new(format!("invalid substring range. start: {start}, end: {end}")));
    }
    let from = byte_offset(text, start)?;
    let to = end.map_or(Ok(text.len()), |end| byte_offset(text, end))?;
    Ok(Value::from(text[from..to].to_owned()))
}

fn count(text: &str) -> i64 {
    i64::try_from(text.chars().count()).unwrap_or(i64::MAX)
}

fn index_of<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let (text, part, from) = match args {
        [Value::Text(text), Value::Text(part)] => (text, part, 0),
        [Value::Text(text), Value::Text(part), Value::Int(from)] => (text, part, *from),
        [Value::List(list), item] => return Ok(lists::index(list.iter().position(|other| other.equals(item)))),
        _ => return Err(Error::no_overload()),
    };
    if from < 0 {
        return Err(out_of_range(from));
    }
    let Ok(start) = byte_offset(text, from) else {
        return Ok(Value::Int(if part.is_empty() { count(text) } else { -1 }));
    };
    let found = text[start..].find(&**part);
    Ok(Value::Int(found.map_or(-1, |at| from + count(&text[start..start + at]))))
}

fn last_index_of<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let (text, part, from) = match args {
        [Value::Text(text), Value::Text(part)] => (text, part, None),
        [Value::Text(text), Value::Text(part), Value::Int(from)] => (text, part, Some(*from)),
        [Value::List(list), item] => {
            let same = |at: &usize| list.get(*at).is_some_and(|other| other.equals(item));
            return Ok(lists::index((0..list.len()).rev().find(same)));
        }
        _ => return Err(Error::no_overload()),
    };
    if let Some(from) = from.filter(|from| *from < 0) {
        return Err(out_of_range(from));
    }
    let length = count(text);
    if let Some(from) = from.filter(|from| *from >= length) {
        return Ok(Value::Int(if part.is_empty() { from.min(length) } else { -1 }));
    }
    // The part may begin at the last place, and so end behind it.
    let start = from.map_or(Ok(text.len()), |from| byte_offset(text, from))?;
    let mut end = (start + part.len()).min(text.len());
    while !text.is_char_boundary(end) {
        end += 1;
    }
    Ok(Value::Int(text[..end].rfind(&**part).map_or(-1, |at| count(&text[..at]))))
}

/// Checks the length of a result before it is built.
fn bounded(bytes: usize) -> Result<(), Error> {
    if bytes > TEXT_BYTES_MAX {
        return Err(Error::Cost);
    }
    Ok(())
}

/// A negative number stands for all.
fn times(limit: i64) -> usize {
    usize::try_from(limit).unwrap_or(usize::MAX)
}

fn replace<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let (text, old, new, limit) = match args {
        [Value::Text(text), Value::Text(old), Value::Text(new)] => (text, old, new, -1),
        [Value::Text(text), Value::Text(old), Value::Text(new), Value::Int(limit)] => (text, old, new, *limit),
        _ => return Err(Error::no_overload()),
    };
    let found = text.matches(&**old).take(times(limit)).count();
    bounded(text.len().saturating_add(found.saturating_mul(new.len())))?;
    Ok(Value::from(text.replacen(&**old, new, found)))
}

fn split<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let (text, separator, limit) = match args {
        [Value::Text(text), Value::Text(separator)] => (text, separator, -1),
        [Value::Text(text), Value::Text(separator), Value::Int(limit)] => (text, separator, *limit),
        _ => return Err(Error::no_overload()),
    };
    let own = |part: &str| Value::from(part.to_owned());
    let limit = times(limit);
    if !separator.is_empty() {
        return Ok(Value::from(text.splitn(limit, &**separator).map(own).collect::<Vec<_>>()));
    }
    // Without a separator, each character is a part.
    let mut parts = Vec::new();
    let mut rest: &str = text;
    while let Some(first) = rest.chars().next().filter(|_| parts.len() < limit) {
        let length = if parts.len() + 1 == limit { rest.len() } else { first.len_utf8() };
        parts.push(own(&rest[..length]));
        rest = &rest[length..];
    }
    Ok(Value::from(parts))
}

fn join<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let (list, separator) = match args {
        [Value::List(list)] => (list, ""),
        [Value::List(list), Value::Text(separator)] => (list, &**separator),
        _ => return Err(Error::no_overload()),
    };
    let mut out = String::new();
    for (index, item) in list.iter().enumerate() {
        let text = item.as_text().ok_or_else(|| Error::new(format!("join: invalid input: {item}")))?;
        bounded(out.len().saturating_add(separator.len()).saturating_add(text.len()))?;
        if index > 0 {
            out.push_str(separator);
        }
        out.push_str(text);
    }
    Ok(Value::from(out))
}

/// A string as an expression may have it. Unlike for Go, only these characters are escaped.
fn quote(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        match c {
            '\u{7}' => out.push_str("\\a"),
            '\u{8}' => out.push_str("\\b"),
            '\u{b}' => out.push_str("\\v"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\\' => out.push_str("\\\\"),
            '"' => out.push_str("\\\""),
            other => out.push(other),
        }
    }
    out.push('"');
    out
}
