//! Parses one page of a bucket listing.

use jiff_1::Timestamp;
use percent_encoding::percent_decode_str;
use rusty_s3::actions::ListObjectsV2;

use crate::Object;

const ROOT: &str = "<ListBucketResult";
const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

pub(super) struct Page {
    pub objects: Vec<Object>,
    /// `None` on the last page.
    pub next_token: Option<String>,
}

/// # Errors
/// Why `xml` is not a valid page of a listing.
pub(super) fn parse(xml: &str) -> Result<Page, String> {
    // `rusty-s3` requires the XML namespace of AWS. A compatible server may declare another namespace, or none.
    let (_attributes, content) = xml.split_once(ROOT).and_then(|(_, rest)| rest.split_once('>')).unwrap_or_default();
    // Its parser would also accept a document that ends early.
    if !content.contains("</ListBucketResult>") {
        return Err("there is no complete ListBucketResult".to_owned());
    }
    let content = without_malformed_times(content);
    let page = ListObjectsV2::parse_response(&format!("{ROOT} xmlns=\"{NAMESPACE}\">{content}"));
    let page = page.map_err(|error| error.to_string())?;
    // The request asks for URL-encoded keys, but `rusty-s3` decodes them only if the response confirms the encoding.
    let is_decoded = page.encoding_type.as_deref() == Some("url");
    let objects = page.contents.into_iter().map(|object| {
        Some(Object {
            key: if is_decoded { object.key } else { percent_decode_str(&object.key).decode_utf8_lossy().into_owned() },
            bytes: object.size?,
            // An object of unknown age never expires.
            modified_unix_ms: object.last_modified.map_or(u64::MAX, |time| time.as_millisecond().cast_unsigned()),
        })
    });
    let objects = objects.collect::<Option<_>>().ok_or("an object has no size")?;
    Ok(Page { objects, next_token: page.next_continuation_token })
}

/// `rusty-s3` would reject the whole page because of one such time.
fn without_malformed_times(xml: &str) -> String {
    let mut parts = xml.split("<LastModified>");
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once("</LastModified>") {
            Some((time, rest)) if time.parse::<Timestamp>().is_err() => kept.push_str(rest),
            _ => kept.extend(["<LastModified>", part]),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    const OBJECT: &str = "<Contents><Key>a%2Fb%2541</Key><LastModified>1970-01-01T00:00:02.500Z</LastModified>\
                          <ETag>&#34;e&quot;</ETag><Size>7</Size><Owner><ID></ID><DisplayName/></Owner>\
                          <Unknown><Key>c</Key></Unknown></Contents>";

    fn listing(attributes: &str, content: &str) -> String {
        let prolog = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>";
        format!("{prolog}\n{ROOT}{attributes}>\n  <Name>b</Name><Prefix/>\n  {content}\n</ListBucketResult>\n")
    }

    #[test]
    fn keys_are_decoded_once_in_any_namespace() {
        for attributes in [format!(" xmlns=\"{NAMESPACE}\"").as_str(), " xmlns='http://store.example/2006-03-01'", ""] {
            for encoding in ["<EncodingType>url</EncodingType>", ""] {
                let page = parse(&listing(attributes, &format!("{OBJECT}{encoding}{OBJECT}"))).unwrap();
                let objects: Vec<_> = page.objects.iter().map(|o| (&*o.key, o.bytes, o.modified_unix_ms)).collect();
                assert_eq!(objects, [("a/b%41", 7, 2_500); 2], "{attributes} {encoding}");
            }
        }
    }

    #[test]
    fn only_a_truncated_listing_continues() {
        let token = |content| parse(&listing("", content)).unwrap().next_token;
        let truncated = "<IsTruncated>true</IsTruncated><NextContinuationToken>t+/=</NextContinuationToken>";
        assert_eq!(token(truncated).as_deref(), Some("t+/="));
        assert_eq!(token("<IsTruncated>false</IsTruncated><NextContinuationToken/>"), None);
    }

    #[test]
    fn an_object_without_a_valid_time_never_expires() {
        let times = ["", "2020-12-01T20:43:11", "Tue, 01 Dec 2020 20:43:11 GMT"];
        let elements = times.map(|time| format!("<LastModified>{time}</LastModified>"));
        for element in elements.iter().map(String::as_str).chain(["", "<LastModified/>"]) {
            let content = format!("{OBJECT}<Contents><Key>a</Key>{element}<Size>0</Size></Contents>{OBJECT}");
            let page = parse(&listing("", &content)).unwrap();
            let times: Vec<u64> = page.objects.iter().map(|object| object.modified_unix_ms).collect();
            assert_eq!(times, [2_500, u64::MAX, 2_500], "{element}");
        }
    }

    #[test]
    fn an_owner_needs_no_name() {
        assert_eq!(parse(&listing("", &OBJECT.replace("<DisplayName/>", ""))).unwrap().objects.len(), 1);
    }

    #[test]
    fn other_documents_and_incomplete_listings_are_rejected() {
        for xml in [
            String::new(),
            "<html><body>Welcome</body></html>".to_owned(),
            listing("", OBJECT).replace("</ListBucketResult>", ""),
            listing("", "<IsTruncated>true</IsTruncated>"),
            listing("", "<Contents><Key>a</Key></Contents>"),
        ] {
            assert!(parse(&xml).is_err(), "{xml}");
        }
    }
}
