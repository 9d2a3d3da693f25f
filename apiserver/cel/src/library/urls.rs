//! URLs, as Go reads them.

use std::{collections::BTreeMap, fmt, net::Ipv6Addr, sync::Arc};

use super::{Function, text};
use crate::value::{Error, Key, Map, Value};
use keelstone_machinery::{field::quoted, percent};

/// An absolute URL, or the path of one.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Url {
    scheme: String,
    user: Option<String>,
    /// With its port.
    host: String,
    /// As it was written.
    path: String,
    query: Option<String>,
    fragment: Option<String>,
}

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        "url" => |args| {
            let parsed = Url::parse_parts(text(args)?);
            let failed = |error| Error::new(format!("URL parse error during conversion from string: {error}"));
            parsed.map(|url| Value::Url(Arc::new(url))).map_err(failed)
        },
        "isURL" => |args| text(args).map(|text| Value::Bool(Url::parse(text).is_ok())),
        "getScheme" => |args| url(args).map(|url| Value::from(url.scheme.clone())),
        "getHost" => |args| url(args).map(|url| Value::from(url.host.clone())),
        "getHostname" => |args| {
            let (name, _) = split_port(&url(args)?.host);
            Ok(Value::from(name.trim_start_matches('[').trim_end_matches(']').to_owned()))
        },
        "getPort" => |args| {
            let (_, port) = split_port(&url(args)?.host);
            Ok(Value::from(port.trim_start_matches(':').to_owned()))
        },
        "getEscapedPath" => |args| url(args).map(|url| Value::from(escaped(&url.path))),
        "getQuery" => |args| {
            let mut fields: BTreeMap<Key, Vec<Value>> = BTreeMap::new();
            for part in url(args)?.query.as_deref().unwrap_or_default().split('&') {
                let (name, value) = part.split_once('=').unwrap_or((part, ""));
                let read = |text: &str| unescaped(&text.replace('+', " ")).ok().map(Value::from);
                if let (Some(name), Some(value)) = (read(name), read(value))
                    && let Some(name) = Key::of(&name).filter(|_| !part.is_empty() && !part.contains(';'))
                {
                    fields.entry(name).or_default().push(value);
                }
            }
            let fields = fields.into_iter().map(|(name, values)| (name, Value::from(values))).collect();
            Ok(Value::Map(Map::Own(Arc::new(fields))))
        },
        _ => return None,
    })
}

fn url<'v>(args: &'v [Value]) -> Result<&'v Url, Error> {
    match args {
        [Value::Url(url)] => Ok(url),
        _ => Err(Error::no_overload()),
    }
}

impl Url {
    /// Reads the target of a request: an absolute URL or an absolute path, in which `#` starts no fragment.
    ///
    /// # Errors
    /// Go's words for what is wrong.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        Self::read(text, true).map_err(|error| format!("parse {}: {error}", quoted(text)))
    }

    /// Kubernetes checks a URL as the target of a request, and then reads it again for its parts.
    fn parse_parts(text: &str) -> Result<Self, String> {
        Self::parse(text)?;
        let (rest, fragment) = cut(text, '#');
        let url = Self::read(rest, false).map_err(|error| format!("parse {}: {error}", quoted(text)))?;
        Ok(Self { fragment, ..url })
    }

    /// In the target of a request, `//` starts a host only after a scheme.
    fn read(text: &str, is_target: bool) -> Result<Self, String> {
        if text.is_empty() {
            return Err("empty url".into());
        }
        if text.chars().any(|c| c.is_ascii_control()) {
            return Err("net/url: invalid control character in URL".into());
        }
        let (scheme, rest) = scheme(text)?;
        let (rest, query) = cut(rest, '?');
        let mut url = Self { scheme, query, ..Self::default() };
        if !rest.starts_with('/') {
            if text == "*" {
                url.path = text.into();
            } else if url.scheme.is_empty() {
                return Err("invalid URI for request".into());
            }
            return Ok(url);
        }
        url.path = rest.to_owned();
        if let Some(rest) =
            rest.strip_prefix("//").filter(|rest| !url.scheme.is_empty() || !is_target && !rest.starts_with('/'))
        {
            let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            url.path = path.to_owned();
            let (user, host) = match authority.rsplit_once('@') {
                Some((user, host)) => (Some(user.to_owned()), host),
                None => (None, authority),
            };
            let fine = |c: char| c.is_ascii_alphanumeric() || "-._:~!$&'()*+,;=%@".contains(c);
            if user.as_ref().is_some_and(|user| !user.chars().all(fine)) {
                return Err("net/url: invalid userinfo".into());
            }
            (url.user, url.host) = (user, checked_host(host, &url.scheme)?);
        }
        unescaped(&url.path)?;
        Ok(url)
    }
}

fn cut(text: &str, at: char) -> (&str, Option<String>) {
    match text.split_once(at) {
        Some((text, rest)) => (text, Some(rest.to_owned())),
        None => (text, None),
    }
}

fn scheme(text: &str) -> Result<(String, &str), String> {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && !"+-.".contains(c)).unwrap_or(text.len());
    match text[end..].strip_prefix(':') {
        Some(_) if end == 0 => Err("missing protocol scheme".into()),
        Some(rest) if text.starts_with(|c: char| c.is_ascii_alphabetic()) => {
            Ok((text[..end].to_ascii_lowercase(), rest))
        }
        _ => Ok((String::new(), text)),
    }
}

/// A host's name, and its port with the colon.
fn split_port(host: &str) -> (&str, &str) {
    let name_end = if host.starts_with('[') { host.rfind(']').unwrap_or(0) } else { 0 };
    let colon = host[name_end..].rfind(':').map_or(host.len(), |at| name_end + at);
    host.split_at(colon)
}

fn checked_host(host: &str, scheme: &str) -> Result<String, String> {
    let (name, port) = split_port(host);
    if host.starts_with('[') && !name.ends_with(']') {
        return match host.rfind(']') {
            Some(end) => Err(format!("invalid port {} after host", quoted(&host[end + 1..]))),
            None => Err("missing ']' in host".into()),
        };
    }
    if !port.chars().skip(1).all(|c| c.is_ascii_digit()) {
        return Err(format!("invalid port {} after host", quoted(port)));
    }
    // The URLs of databases may list several hosts with their ports.
    if let Some(colon) = name.find(':').filter(|_| !name.starts_with('[') && ["http", "https"].contains(&scheme)) {
        return Err(format!("invalid port {} after host", quoted(&host[colon..])));
    }
    let fine = |c: char| !c.is_ascii() || c.is_ascii_alphanumeric() || "-._~!$&'()*+,;=:[]<>\"%".contains(c);
    let (address, zone) = name.split_once("%25").filter(|_| name.starts_with('[')).unwrap_or((name, ""));
    if escapes(address).any(|c| c.is_ascii() && c != '%') {
        return Err("invalid URL escape: a host cannot have escaped ASCII characters".into());
    }
    if escapes(zone).any(|c| c != ' ' && !(c.is_ascii() && fine(c))) {
        return Err("invalid URL escape: a zone can only escape a space or an ASCII character of a host name".into());
    }
    if let Some(wrong) = host.chars().find(|c| !fine(*c)) {
        return Err(format!("invalid character {} in host name", quoted(&wrong.to_string())));
    }
    let literal = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')?.split("%25").next());
    if name.contains('[') && literal.is_none_or(|address| address.parse::<Ipv6Addr>().is_err()) {
        return Err("invalid IP-literal".into());
    }
    Ok(unescaped(name)? + port)
}

/// The bytes that a text has escaped.
fn escapes(text: &str) -> impl Iterator<Item = char> + '_ {
    text.split('%').skip(1).filter_map(|rest| u8::from_str_radix(rest.get(..2)?, 16).ok()).map(char::from)
}

/// A text without `%20` and the like.
fn unescaped(text: &str) -> Result<String, String> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, tail)) = rest.split_first() {
        if *first != b'%' {
            out.push(*first);
            rest = tail;
            continue;
        }
        let digits = tail.get(..2).and_then(|digits| std::str::from_utf8(digits).ok());
        let Some(byte) = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) else {
            let shown = String::from_utf8_lossy(&rest[..rest.len().min(3)]);
            return Err(format!("invalid URL escape {}", quoted(&shown)));
        };
        out.push(byte);
        rest = &tail[2..];
    }
    Ok(String::from_utf8_lossy(&out).into_owned())
}

/// A path in which all is escaped that has to be.
fn escaped(path: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.~$&+,/:;=@".contains(c);
    if path.chars().all(|c| plain(c) || "!'()*[]%".contains(c)) {
        return path.to_owned();
    }
    percent::encode_except(&unescaped(path).unwrap_or_default(), |byte| plain(char::from(byte)))
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.scheme.is_empty() {
            write!(f, "{}://", self.scheme)?;
        }
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        write!(f, "{}{}", self.host, escaped(&self.path))?;
        for (mark, part) in [('?', &self.query), ('#', &self.fragment)] {
            if let Some(part) = part {
                write!(f, "{mark}{part}")?;
            }
        }
        Ok(())
    }
}
