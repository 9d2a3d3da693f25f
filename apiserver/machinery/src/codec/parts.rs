//! Lists and events in protobuf, put together from objects that are encoded already.

use bytes::Bytes;
use serde_json::Value;

use super::{
    protobuf::{ENVELOPE_END, encode, envelope_begin, message},
    wire::put_bytes,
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
    let mut joined = Vec::new();
    for item in items {
        put_item(&mut joined, item?)?;
    }
    let (head, tail) = around_items(list, joined.len())?;
    Ok([&head, &joined, tail].concat())
}

/// # Errors
/// As [`list`].
#[deprecated(since = "0.2.0", note = "use `list`, or `around_items` and `put_item`")]
pub fn list_parts(list: &Value, items: impl Iterator<Item = ApiResult<Bytes>>) -> ApiResult<Vec<Bytes>> {
    let items: Vec<Bytes> = items.collect::<ApiResult<_>>()?;
    Ok(vec![self::list(list, items.iter().map(|item| Ok(&item[..])))?.into()])
}

/// The bytes of a [`list`] before and after its items, which take `items_len` together.
///
/// # Errors
/// As [`list`].
pub fn around_items(list: &Value, items_len: usize) -> ApiResult<(Vec<u8>, &'static [u8])> {
    let empty = encode(list)?;
    let fields = message(&empty)?;
    Ok(([&envelope_begin(&meta::gvk(list), fields.len() + items_len), fields].concat(), ENVELOPE_END))
}

/// Appends an object, given in its envelope, as an item of a list.
///
/// # Errors
/// If the envelope is damaged.
pub fn put_item(out: &mut Vec<u8>, object: &[u8]) -> ApiResult<()> {
    message(object).map(|item| put_bytes(out, ITEMS, item))
}

/// The bytes that [`put_item`] appends: a tag, a length as a varint, and the message.
///
/// # Errors
/// As [`put_item`].
pub fn item_len(object: &[u8]) -> ApiResult<usize> {
    message(object).map(|item| 2 + item.len().max(1).ilog2() as usize / 7 + item.len())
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
