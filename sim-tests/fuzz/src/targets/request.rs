//! What the API server reads of a request before its body, and the pages that its proxy rewrites.

use http::Method;
use keelstone_apiserver::parsers::{Encoding, Form, Query, RequestInfo, html, negotiate, percent_encode, urls};

use crate::{Target, input};

pub const TARGET: Target = Target {
    name: "request",
    parsers: &[("path", path), ("query", query), ("accept", accept), ("html", page), ("link", link)],
    bytes_max: 128 << 10,
    seed_file: include_str!("../../seeds/request.txt"),
    computed_seeds: Vec::new,
};

const PROXY_PATH: &str = "/api/v1/namespaces/default/pods/a/proxy";

/// Takes a method and a URL. Only GET and HEAD are authorized as reads, the encoding of a path's parts does not change
/// what it names, and a proxy passes on just the parts after the subresource.
fn path(bytes: &[u8]) -> Option<()> {
    let (method, url) = input::first_word(bytes);
    let (method, url) = (Method::from_bytes(method).ok()?, input::text(url)?);
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let query = Query::parse(query);
    let info = RequestInfo::parse(&method, path, &query);
    info.is_resource.then_some(())?;
    assert_eq!(info.is_read(), [Method::GET, Method::HEAD].contains(&method), "{method} is the verb {}", info.verb);
    let encoded = RequestInfo::parse(&method, &path.replace('s', "%73"), &query);
    assert_eq!(RequestInfo { path: info.path.clone(), ..encoded }, info, "an encoded path names something else");
    let passed_on = urls::after(path, info.rest.len());
    assert_eq!(passed_on.split('/').filter(|part| !part.is_empty()).count(), info.rest.len());
    Some(())
}

/// Any text survives as the name and as the value of a parameter; as a query, it gives no longer values than it is.
fn query(bytes: &[u8]) -> Option<()> {
    let text = input::text(bytes)?;
    let encoded = percent_encode(text);
    assert_eq!(Query::parse(&format!("{encoded}={encoded}")).find(text), Some(text));
    assert!(Query::parse(text).all("a").map(str::len).sum::<usize>() <= text.len());
    Some(())
}

/// The chosen form is one that can be made, and a clause that names nothing known changes no choice.
fn accept(bytes: &[u8]) -> Option<()> {
    let text = input::text(bytes).filter(|text| !text.trim().is_empty())?;
    assert!(negotiate(text, false).map_or(true, |chosen| chosen.form == Form::Object));
    let chosen = negotiate(text, true).ok();
    assert_eq!(negotiate(&format!("text/unknown,{text}"), true).ok(), chosen);
    assert_ne!((chosen?.encoding, chosen?.form), (Encoding::Protobuf, Form::Table));
    Some(())
}

/// Nothing of a page changes but its links.
fn page(bytes: &[u8]) -> Option<()> {
    const MARK: char = '\u{1}';
    let mut marked = html::rewrite(bytes, |url| format!("{MARK}{url}"));
    let has_links = marked.len() > bytes.len();
    let mut page = bytes.to_vec();
    [&mut marked, &mut page].into_iter().for_each(|text| text.retain(|byte| *byte != MARK as u8));
    assert!(marked == page, "a page changes outside of its links");
    has_links.then_some(())
}

/// A link grows by the proxy's path at most, and only once.
fn link(bytes: &[u8]) -> Option<()> {
    let url = input::text(bytes)?;
    let prefix = urls::Prefix { host: "master:6443", path: PROXY_PATH, backend: "10.88.0.5:80".into() };
    let rewritten = prefix.lead(url);
    assert!(rewritten.len() <= url.len() + PROXY_PATH.len());
    assert_eq!(prefix.lead(&rewritten), rewritten, "a link is rewritten twice");
    Some(())
}
