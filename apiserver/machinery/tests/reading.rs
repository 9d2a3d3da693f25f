//! The objects that bodies are read as. The expected answers come from the libraries that Kubernetes uses.

use keelstone_machinery::codec::{self, Decoded, JSON, PROTOBUF, YAML};
use keelstone_machinery::constants::{BODY_BYTES_MAX, BODY_VALUES_MAX, YAML_VALUES_FREE};
use keelstone_machinery::gvk::GroupVersionKind;
use keelstone_machinery::schema;
use serde_json::{Value, json};

fn read(text: &str) -> Result<Decoded, String> {
    codec::decode_yaml(text.as_bytes()).map_err(|error| error.message)
}

#[test]
fn yaml_is_read_as_kubernetes_reads_it() {
    let mut cases = 0;
    let mut lines = include_str!("golden/yaml.txt").lines();
    while let Some(line) = lines.next() {
        if !line.starts_with('"') {
            continue;
        }
        let (input, wanted): (String, &str) = (serde_json::from_str(line).unwrap(), lines.next().unwrap());
        match (read(&input), wanted.split_at_checked(2)) {
            (Ok(found), Some((sign, json))) if wanted != "refused" => {
                assert_eq!(found.object, serde_json::from_str::<Value>(json).unwrap(), "{line}");
                assert_eq!(!found.duplicates.is_empty(), sign == "~ ", "{line}: {:?}", found.duplicates);
            }
            (Err(_), _) if wanted == "refused" => {}
            (found, _) => panic!("{line}: {found:?}, not {wanted}"),
        }
        cases += 1;
    }
    assert!(cases > 90, "{cases}");
}

#[test]
fn utf_16_is_known_by_its_mark() {
    let text = "\u{feff}a: \u{e9}\u{1f600}\r\n";
    let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for body in [&little, &big] {
        assert_eq!(codec::decode_yaml(body).unwrap().object, json!({"a": "\u{e9}\u{1f600}"}));
        assert_eq!(codec::decode_yaml(&body[..body.len() - 1]).unwrap_err().code, 400);
    }
}

#[test]
fn times_are_read_as_kubernetes_reads_them() {
    let gvk = GroupVersionKind::new("coordination.k8s.io", "v1", "Lease");
    let mut cases: Vec<Vec<&str>> = include_str!("golden/times.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split(" | ").collect())
        .collect();
    // Moved by their zone out of the years that can be written; no client could read them back.
    cases.push(vec!["\"0000-01-01T00:00:00+10:00\"", "refused", "refused"]);
    cases.push(vec!["\"9999-12-31T23:59:59.000000-10:00\"", "refused", "refused"]);
    assert!(cases.len() > 50);
    for case in cases {
        let text: Value = serde_json::from_str(case[0]).unwrap();
        for (path, wanted) in [("/metadata/deletionTimestamp", case[1]), ("/spec/renewTime", case[2])] {
            let mut lease = json!({"metadata": {"deletionTimestamp": null}, "spec": {"renewTime": null}});
            *lease.pointer_mut(path).unwrap() = text.clone();
            let found = schema::prune(&gvk, &mut lease);
            if wanted == "refused" {
                assert!(found.unwrap_err().starts_with("parsing time "), "{path} {text}");
            } else {
                assert_eq!(found, Ok(Vec::new()), "{path} {text}");
                let wanted: Value = serde_json::from_str(wanted).unwrap();
                assert_eq!(lease.pointer(path).unwrap_or(&Value::Null), &wanted, "{path} {text}");
            }
        }
    }
}

#[test]
fn aliases_are_bounded() {
    let excessive = |text: String| {
        assert!(text.len() <= BODY_BYTES_MAX);
        let error = codec::decode_yaml(text.as_bytes()).unwrap_err();
        assert_eq!(error.code, 400);
        assert!(error.message.contains("excessive aliasing"), "{}", error.message);
    };
    // One long text, many times.
    excessive(format!("a: &a {}\nb: [{}]\n", "x".repeat(1 << 20), "*a,".repeat(1000)));
    excessive(format!("a: &a {}\nb: [{}]\n", "x".repeat(1 << 20), "{*a : 1},".repeat(1000)));
    // Merges that write nothing.
    excessive(format!("[&a {{}}, {}]", "&b {<<: [*a, *a]}, &a {<<: [*b, *b]}, ".repeat(20)));
    // Lists and maps of lists and maps.
    let layers = |item: &str| {
        let mut text = format!("l0: &l0 {item}\n");
        for layer in 1..9 {
            let below = format!("*l{}", layer - 1);
            text.push_str(&format!("l{layer}: &l{layer} [{}]\n", [below.as_str(); 9].join(",")));
        }
        text
    };
    excessive(layers("x"));
    excessive(layers("[]"));
    excessive(layers("{a: b}"));
    excessive(format!("m: &m {{{}}}\nn: [{}]\n", "a: 1,".repeat(500), "{<<: *m},".repeat(500)));
    // A small body may repeat itself as long as little comes of it: here 104 values, and 100 with each alias.
    let at = |aliases: usize| read(&format!("a: &a [1{}]\nb: [*a{}]\n", ",1".repeat(98), ",*a".repeat(aliases - 1)));
    assert!(at((YAML_VALUES_FREE - 104) / 100).is_ok());
    assert!(at((YAML_VALUES_FREE - 104) / 100 + 1).is_err());
    let long = format!("&a {}", "x".repeat(BODY_BYTES_MAX / 2));
    assert!(read(&format!("[{long},*a]")).is_ok());
    assert!(read(&format!("[{long},*a,*a]")).is_err());
}

#[test]
fn values_are_bounded() {
    let json = |count: usize| format!("{{\"a\":[1{}]}}", ",1".repeat(count - 1)).into_bytes();
    let yaml = |count: usize| format!("a: [1{}]", ",1".repeat(count - 1)).into_bytes();
    let protobuf = |count: usize| {
        let finalizers = vec!["a"; count];
        let object = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"finalizers": finalizers}});
        codec::encode_protobuf(&object).unwrap()
    };
    // Beside the items: the map and the list; the key, too; the metadata.
    for (form, body, others) in
        [(JSON, &json as &dyn Fn(usize) -> Vec<u8>, 2), (YAML, &yaml, 3), (PROTOBUF, &protobuf, 1)]
    {
        assert!(codec::decode(form, &body(BODY_VALUES_MAX - others), None).is_ok(), "{form}");
        let error = codec::decode(form, &body(BODY_VALUES_MAX - others + 1), None).unwrap_err();
        assert_eq!(error.code, 400);
        assert!(error.message.contains("the body has more than 300000 values"), "{}", error.message);
    }
}

#[test]
fn no_nesting_overflows_the_stack() {
    let chain = (1..2000).map(|n| format!("k{n}: &k{n} {{<<: *k{}}}\n", n - 1)).collect::<String>();
    assert!(read(&format!("k0: &k0 {{a: 1}}\n{chain}")).unwrap_err().contains("max depth"));
    let chain = (1..2000).map(|n| format!("k{n}: &k{n} [*k{}]\n", n - 1)).collect::<String>();
    assert!(read(&format!("k0: &k0 [1]\n{chain}")).unwrap_err().contains("max depth"));
    assert!(read(&"[".repeat(100_000)).is_err() && read(&"- ".repeat(100_000)).is_err());

    // A List in an item of a List, in protobuf.
    let field = |number: u8, bytes: &[u8]| {
        let mut out = vec![number << 3 | 2];
        let mut length = bytes.len();
        while length > 127 {
            out.push(length as u8 | 128);
            length >>= 7;
        }
        out.push(length as u8);
        out.extend_from_slice(bytes);
        out
    };
    let list = |item: &[u8]| {
        let kind = field(1, &[field(1, b"v1"), field(2, b"List")].concat());
        [&b"k8s\0"[..], &kind, &field(2, &field(2, &field(1, item)))].concat()
    };
    let nested = |depth: usize| (0..depth).fold(b"{}".to_vec(), |body, _| list(&body));
    assert!(codec::decode(PROTOBUF, &nested(20), None).is_ok());
    assert_eq!(codec::decode(PROTOBUF, &nested(20_000), None).unwrap_err().code, 400);
}

#[test]
fn a_kind_that_is_no_text_is_refused() {
    let gvk = GroupVersionKind::new("", "v1", "Secret");
    for value in [json!(1), json!(true), json!([]), json!({}), json!(["Secret"])] {
        for name in ["kind", "apiVersion"] {
            for form in [JSON, YAML] {
                let error = codec::decode(form, json!({ name: value }).to_string().as_bytes(), Some(&gvk)).unwrap_err();
                assert_eq!(error.code, 400);
                assert!(
                    error.message.contains(&format!("Go struct field .{name} of type string")),
                    "{}",
                    error.message
                );
            }
        }
    }
}
