//! Links in a page. Only the values of the attributes that hold one are touched; pure.

use crate::constants::HTML_REWRITTEN_BYTES_MAX;

/// Elements and their attributes that hold a URL.
const LINKS: [(&str, &[&str]); 25] = [
    ("a", &["href"]),
    ("applet", &["codebase"]),
    ("area", &["href"]),
    ("audio", &["src"]),
    ("base", &["href"]),
    ("blockquote", &["cite"]),
    ("body", &["background"]),
    ("button", &["formaction"]),
    ("command", &["icon"]),
    ("del", &["cite"]),
    ("embed", &["src"]),
    ("form", &["action"]),
    ("frame", &["longdesc", "src"]),
    ("head", &["profile"]),
    ("html", &["manifest"]),
    ("iframe", &["longdesc", "src"]),
    ("img", &["longdesc", "src", "usemap"]),
    ("input", &["src", "usemap", "formaction"]),
    ("ins", &["cite"]),
    ("link", &["href"]),
    ("object", &["classid", "codebase", "data", "usemap"]),
    ("q", &["cite"]),
    ("script", &["src"]),
    ("source", &["src"]),
    ("video", &["poster", "src"]),
];
/// Elements whose text has no tags in it.
const TEXTS: [&str; 4] = ["script", "style", "textarea", "title"];

/// The page with the URLs that `lead` makes of its own; the page as it is if they make it larger than
/// [`HTML_REWRITTEN_BYTES_MAX`].
pub fn rewrite(page: &[u8], lead: impl Fn(&str) -> String) -> Vec<u8> {
    let mut out = Vec::with_capacity(page.len());
    let mut rest = page;
    while let Some(tag) = rest.iter().position(|b| *b == b'<') {
        let (before, tag) = rest.split_at(tag);
        out.extend_from_slice(before);
        let length = match tag.strip_prefix(b"<!--") {
            Some(_) => find(tag, b"-->").map_or(tag.len(), |end| end + 3),
            None => tag_length(tag),
        };
        let (tag, after) = tag.split_at(length);
        rest = after;
        let name = name(&tag[1..]);
        match LINKS.iter().find(|(element, _)| name.eq_ignore_ascii_case(element.as_bytes())) {
            Some((_, attributes)) => rewrite_tag(tag, name.len() + 1, attributes, &lead, &mut out),
            None => out.extend_from_slice(tag),
        }
        if let Some(element) = TEXTS.iter().find(|element| name.eq_ignore_ascii_case(element.as_bytes())) {
            let end = find(rest, format!("</{element}").as_bytes()).unwrap_or(rest.len());
            let (text, after) = rest.split_at(end);
            out.extend_from_slice(text);
            rest = after;
        }
    }
    out.extend_from_slice(rest);
    if out.len() > HTML_REWRITTEN_BYTES_MAX { page.to_vec() } else { out }
}

/// The first place of `wanted`, in any case.
fn find(text: &[u8], wanted: &[u8]) -> Option<usize> {
    text.windows(wanted.len()).position(|window| window.eq_ignore_ascii_case(wanted))
}

fn name(text: &[u8]) -> &[u8] {
    &text[..text.iter().position(|b| !b.is_ascii_alphanumeric()).unwrap_or(text.len())]
}

/// Up to the `>` that is in no value.
fn tag_length(tag: &[u8]) -> usize {
    let mut quote = None;
    for (at, byte) in tag.iter().enumerate() {
        match (quote, byte) {
            (None, b'>') => return at + 1,
            (None, b'"' | b'\'') => quote = Some(byte),
            (Some(open), byte) if open == byte => quote = None,
            _ => {}
        }
    }
    tag.len()
}

fn rewrite_tag(tag: &[u8], name_end: usize, links: &[&str], lead: impl Fn(&str) -> String, out: &mut Vec<u8>) {
    let mut written = 0;
    let mut at = name_end;
    while at < tag.len() {
        let is_end = |b: &u8| b.is_ascii_whitespace() || matches!(b, b'=' | b'>' | b'/');
        let attribute_end = at + tag[at..].iter().position(is_end).unwrap_or(tag.len() - at);
        let attribute = &tag[at..attribute_end];
        let skip = |from: usize| from + tag[from..].iter().take_while(|b| b.is_ascii_whitespace()).count();
        at = skip(attribute_end);
        if tag.get(at) != Some(&b'=') {
            at = at.max(attribute_end + usize::from(attribute.is_empty()));
            continue;
        }
        at = skip(at + 1);
        let quote = tag.get(at).copied().filter(|b| matches!(b, b'"' | b'\''));
        let start = at + usize::from(quote.is_some());
        let is_value_end = |b: &u8| quote.map_or(b.is_ascii_whitespace() || *b == b'>', |quote| *b == quote);
        let start = start.min(tag.len());
        let end = start + tag[start..].iter().position(is_value_end).unwrap_or(tag.len() - start);
        if out.len() <= HTML_REWRITTEN_BYTES_MAX
            && links.iter().any(|link| attribute.eq_ignore_ascii_case(link.as_bytes()))
            && let Ok(url) = std::str::from_utf8(&tag[start..end])
        {
            out.extend_from_slice(&tag[written..start]);
            out.extend_from_slice(lead(url).as_bytes());
            written = end;
        }
        at = end + usize::from(quote.is_some());
    }
    out.extend_from_slice(&tag[written..]);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn text(page: &str) -> String {
        let lead = |url: &str| if url.starts_with('/') { format!("/proxy{url}") } else { url.to_owned() };
        String::from_utf8(rewrite(page.as_bytes(), lead)).unwrap()
    }

    #[test]
    fn links_and_nothing_else_are_led() {
        for (page, wanted) in [
            ("<a href=\"/rewriteme\">test</a>", "<a href=\"/proxy/rewriteme\">test</a>"),
            ("<A class='x' HREF = '/a' >/a</A>", "<A class='x' HREF = '/proxy/a' >/a</A>"),
            ("<img alt=\"a > /b\" src=/i.png>", "<img alt=\"a > /b\" src=/proxy/i.png>"),
            ("<form action=/do method=post><br/>", "<form action=/proxy/do method=post><br/>"),
            (
                "<script src=\"/x.js\">if (a < b) { f('<a href=\"/y\">') }</script><a href=/z>",
                "<script src=\"/proxy/x.js\">if (a < b) { f('<a href=\"/y\">') }</script><a href=/proxy/z>",
            ),
            ("<!-- <a href=\"/x\"> --><p title=\"/x\">1 < 2</p>", "<!-- <a href=\"/x\"> --><p title=\"/x\">1 < 2</p>"),
            ("<a href=\"relative\"><a disabled href=\"/x", "<a href=\"relative\"><a disabled href=\"/proxy/x"),
        ] {
            assert_eq!(text(page), wanted);
        }
    }

    /// With a copy of the rest for each title, this page takes hours.
    #[test]
    fn a_page_of_many_texts_is_read_once() {
        let page = "<title></TITLE>".repeat(100_000);
        assert!(text(&format!("{page}<a href=/x>")) == format!("{page}<a href=/proxy/x>"));
    }

    #[test]
    fn a_page_that_its_links_make_too_large_stays_as_it_is() {
        let (page, url_bytes) = ("<a href=/>".repeat(8), HTML_REWRITTEN_BYTES_MAX / 8 - "<a href=>".len());
        assert_eq!(rewrite(page.as_bytes(), |_| "x".repeat(url_bytes)).len(), HTML_REWRITTEN_BYTES_MAX);
        assert!(rewrite(page.as_bytes(), |_| "x".repeat(url_bytes + 1)) == page.as_bytes());
    }

    proptest! {
        #[test]
        fn a_page_without_links_to_lead_stays_as_it_is(page in "[<>a-c/='\" !-]{0,60}") {
            prop_assert_eq!(rewrite(page.as_bytes(), str::to_owned), page.as_bytes());
        }
    }
}
