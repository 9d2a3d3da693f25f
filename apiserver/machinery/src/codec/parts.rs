//! Lists and events in protobuf, put together from objects that are encoded already.

use bytes::Bytes;
use serde_json::Value;

use super::{
    protobuf::{encode, envelope_begin, message, ENVELOPE_END},
    wire::{put_bytes, put_length},
};
use crate::{meta, status::ApiResult};

/// The number of a list's last field, `items`.
const ITEMS: u32 = 2;

/// The most bytes that the tags and lengths around an object take.
const FRAME_BYTES: usize = 32;

/// A list in its envelope. `list` is the list without its items, which are in envelopes of their own.
///
/// # Errors
/// 406 if the kind has no protobuf form.
pub fn list<'a>(list: &Value, items: impl Iterator<Item = ApiResult<&'a [u8]>>) -> ApiResult<Vec<u8>> {
    Ok(list_parts(list, items.map(|item| item.map(Bytes::copy_from_slice)))?.concat())
}

/// The same in parts, which share the bytes of the items.
///
/// # Errors
/// As [`list`].
pub fn list_parts(list: &Value, items: impl Iterator<Item = ApiResult<Bytes>>) -> ApiResult<Vec<Bytes>> {
    let mut parts = vec![Bytes::copy_from_slice(message(&encode(list)?)?)];
    for item in items {
        let (item, mut field) = (item?, Vec::new());
        let item = item.slice_ref(message(&item)?);
        put_length(&mut field, ITEMS, item.len());
        parts.extend([field.into(), item]);
    }
    let length = parts.iter().map(Bytes::len).sum();
    parts.insert(0, envelope_begin(&meta::gvk(list), length).into());
    parts.push(Bytes::from_static(ENVELOPE_END));
    Ok(parts)
}

/// An event of a watch's stream: a length of four bytes, then the event's message. The object is in its envelope.
pub fn event(kind: &str, object: &[u8]) -> Vec<u8> {
    let mut raw = Vec::with_capacity(object.len() + FRAME_BYTES);
    put_bytes(&mut raw, 1, object);
    let mut out = Vec::with_capacity(raw.len() + FRAME_BYTES);
    out.extend_from_slice(&[0; 4]);
    put_bytes(&mut out, 1, kind.as_bytes());
    put_bytes(&mut out, 2, &raw);
    let length = u32::try_from(out.len() - 4).unwrap_or(u32::MAX);
    out[..4].copy_from_slice(&length.to_be_bytes());
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn config_map(bytes: usize) -> Value {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"x": "x".repeat(bytes)}})
    }

    #[test]
    fn a_list_of_encoded_items_is_the_encoded_list() {
        let items = [0, 100, 20_000].map(config_map);
        let mut whole = json!({"apiVersion": "v1", "kind": "ConfigMapList", "metadata": {"resourceVersion": "7"}});
        let encoded = items.each_ref().map(|item| encode(item).unwrap());
        let joined = list(&whole, encoded.iter().map(|item| Ok(item.as_slice()))).unwrap();
        whole["items"] = Value::from_iter(items);
        assert_eq!(joined, encode(&whole).unwrap());
    }

    #[test]
    fn an_event_bears_its_length_and_the_object() {
        for bytes in [0, 100, 20_000] {
            let object = encode(&config_map(bytes)).unwrap();
            let event = event("ADDED", &object);
            let length = u32::from_be_bytes(event[..4].try_into().unwrap()) as usize;
            assert_eq!(length, event.len() - 4);
            assert_eq!(event[4..11], *b"\x0a\x05ADDED");
            assert_eq!(event[event.len() - object.len()..], object);
        }
    }
}
