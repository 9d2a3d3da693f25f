//! Percent-encoding (RFC 3986) of the parts of a URL.

use percent_encoding::{percent_decode_str, percent_encode_byte};

/// Encodes all but the unreserved characters, for a segment of a path or a value of a query.
pub fn encode(text: &str) -> String {
    encode_except(text, |byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
}

/// Encodes all but the ASCII characters for which `is_plain` holds.
pub fn encode_except(text: &str, is_plain: impl Fn(u8) -> bool) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii() && is_plain(byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(percent_encode_byte(byte));
        }
    }
    encoded
}

/// Never fails: a `%` without two hexadecimal digits stands for itself, and bytes that are not UTF-8 become U+FFFD.
pub fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// As [`decode`], for a key or a value of a query, where `+` is a space.
pub fn decode_query(text: &str) -> String {
    if text.contains('+') { decode(&text.replace('+', " ")) } else { decode(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreserved_characters_stay_and_all_come_back() {
        let all: String = ('\0'..='ÿ').collect();
        let kept: String = all.chars().filter(|c| encode(&c.to_string()) == c.to_string()).collect();
        assert_eq!(kept, "-.0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz~");
        assert_eq!(encode("a b+c&d=%é/~"), "a%20b%2Bc%26d%3D%25%C3%A9%2F~");
        assert_eq!((decode(&encode(&all)), decode_query(&encode(&all))), (all.clone(), all));
    }

    #[test]
    fn a_broken_escape_stands_for_itself() {
        assert_eq!(decode("100%+%4%+4%zz%2f%ff"), "100%+%4%+4%zz/\u{fffd}");
        assert_eq!(decode_query("a+b%2B%+4"), "a b+% 4");
    }
}
