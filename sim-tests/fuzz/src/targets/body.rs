//! The three forms of a request's body.

use keelstone_machinery::{
    codec,
    constants::{BODY_DEPTH_MAX, BODY_VALUES_MAX},
    facts::Facts,
    meta, schema,
    testing::Choices,
};
use serde_json::Value;

use crate::{Target, input, json};

pub const TARGET: Target = Target {
    name: "body",
    parsers: &[("json", read_json), ("yaml", read_yaml), ("protobuf", read_protobuf)],
    bytes_max: 64 << 10,
    seed_file: include_str!("../../seeds/body.txt"),
    computed_seeds,
};

fn assert_within_bounds(value: &Value) {
    assert!(json::depth(value) <= BODY_DEPTH_MAX, "a body of {} levels", json::depth(value));
    assert!(json::count(value) <= BODY_VALUES_MAX, "a body of {} values", json::count(value));
}

/// The value is within the bounds, and `serde_json` reads the same one.
fn read_json(bytes: &[u8]) -> Option<()> {
    let value = codec::decode_json(bytes).ok()?.object;
    assert_within_bounds(&value);
    if let Ok(expected) = serde_json::from_slice(bytes) {
        json::assert_same(&value, &expected, "serde_json reads another value");
    }
    Some(())
}

/// The value is within the bounds, also with its aliases written out, and its JSON means the same.
fn read_yaml(bytes: &[u8]) -> Option<()> {
    let value = codec::decode_yaml(bytes).ok()?.object;
    assert_within_bounds(&value);
    match codec::decode_json(value.to_string().as_bytes()) {
        Ok(again) => json::assert_same(&value, &again.object, "the JSON of a YAML body means another value"),
        Err(error) => assert_eq!(error.code, 413, "the JSON of a YAML body is refused: {error}"),
    }
    Some(())
}

/// The object is within the bounds. Once it fits its schema, it is the same after a trip through protobuf.
fn read_protobuf(bytes: &[u8]) -> Option<()> {
    let read = |bytes: &[u8]| {
        let mut object = codec::decode(codec::PROTOBUF, bytes, None).map_err(|error| error.message)?.object;
        assert_within_bounds(&object);
        schema::prune(&meta::gvk(&object), &mut object).map(|_| object)
    };
    let object = read(bytes).ok()?;
    let again = read(&codec::encode_protobuf(&object).ok()?).expect("our own protobuf can be read");
    json::assert_same(&object, &again, "an object changes in protobuf");
    Some(())
}

/// An object of each kind, in protobuf.
fn computed_seeds() -> Vec<Vec<u8>> {
    let numbers: Vec<u16> = (1..60_u16).map(|number| number.wrapping_mul(7919)).collect();
    let kinds = Facts::global().types().filter_map(|(_, facts)| facts.gvk.as_ref());
    let encode = |gvk| {
        let mut object = Choices::new(&numbers).any_object(gvk, "a");
        meta::set_gvk(&mut object, gvk);
        schema::prune(gvk, &mut object).ok()?;
        codec::encode_protobuf(&object).ok()
    };
    kinds.filter_map(encode).map(|bytes| input::seed("protobuf", &[bytes])).collect()
}
