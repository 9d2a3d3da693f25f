//! Recordings: what a run did, one record after the other, to be read back by the tools that judge it or show it. They
//! are files of tests; nothing of the product is stored so.
//!
//! A recording is `ksrec`, a version byte, and records: the length in 4 bytes, little endian, and as many of bincode.

use std::{
    collections::BTreeMap,
    io::{self, Write},
};

use bincode::config::{Configuration, Limit, standard};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Number, Value};

const MAGIC: &[u8] = b"ksrec";
const VERSION: u8 = 1;
/// A record is no longer than this.
pub const RECORD_BYTES_MAX: usize = 256 << 20;
/// A recording takes no record that makes it longer than this.
pub const RECORDING_BYTES_MAX: u64 = 4 << 30;

type Format = Configuration<bincode::config::LittleEndian, bincode::config::Varint, Limit<RECORD_BYTES_MAX>>;

fn format() -> Format {
    standard().with_limit::<RECORD_BYTES_MAX>()
}

/// Writes a recording.
#[derive(Debug)]
pub struct Writer<W> {
    to: W,
    bytes: u64,
    bytes_max: u64,
}

impl<W: Write> Writer<W> {
    /// # Errors
    /// The beginning cannot be written.
    pub fn new(to: W) -> io::Result<Self> {
        Self::bounded(to, RECORDING_BYTES_MAX)
    }

    fn bounded(mut to: W, bytes_max: u64) -> io::Result<Self> {
        to.write_all(MAGIC)?;
        to.write_all(&[VERSION])?;
        Ok(Self { to, bytes: MAGIC.len() as u64 + 1, bytes_max })
    }

    /// # Errors
    /// The record or the recording would be too long, or cannot be written.
    pub fn add(&mut self, record: &impl Serialize) -> io::Result<()> {
        let encoded = bincode::serde::encode_to_vec(record, format()).map_err(io::Error::other)?;
        let after = self.bytes + 4 + encoded.len() as u64;
        if encoded.len() > RECORD_BYTES_MAX || after > self.bytes_max {
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, "the recording has become too long"));
        }
        self.to.write_all(&(encoded.len() as u32).to_le_bytes())?;
        self.to.write_all(&encoded)?;
        self.bytes = after;
        Ok(())
    }

    /// # Errors
    /// The data that was added cannot be written.
    pub fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// True for a recording of any version.
pub fn is_recording(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC)
}

/// Reads all records of a recording.
///
/// # Errors
/// It is none, of a version that is not known, cut off, or of other records.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<Vec<T>> {
    let damaged = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
    let mut rest = match bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first) {
        Some((&VERSION, rest)) => rest,
        Some((version, _)) => return Err(damaged(format!("a recording of version {version}, which is not known"))),
        None => return Err(damaged("it is no recording".into())),
    };
    let mut records = Vec::new();
    while !rest.is_empty() {
        let record = rest
            .split_first_chunk()
            .and_then(|(length, after)| after.split_at_checked(u32::from_le_bytes(*length) as usize));
        let Some((record, after)) = record else {
            return Err(damaged(format!("the recording is cut off after {} records", records.len())));
        };
        let (record, _) = bincode::serde::decode_from_slice(record, format())
            .map_err(|error| damaged(format!("record {} cannot be read: {error}", records.len())))?;
        records.push(record);
        rest = after;
    }
    Ok(records)
}

/// Any JSON value in a form that says what it is: bincode alone does not.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Data {
    Null,
    Bool(bool),
    Signed(i64),
    Unsigned(u64),
    Float(f64),
    Text(String),
    List(Vec<Data>),
    Map(BTreeMap<String, Data>),
}

impl From<Value> for Data {
    fn from(value: Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(value) => Self::Bool(value),
            Value::Number(number) => match (number.as_u64(), number.as_i64()) {
                (Some(number), _) => Self::Unsigned(number),
                (None, Some(number)) => Self::Signed(number),
                (None, None) => Self::Float(number.as_f64().unwrap_or_default()),
            },
            Value::String(text) => Self::Text(text),
            Value::Array(items) => Self::List(items.into_iter().map(Self::from).collect()),
            Value::Object(fields) => Self::Map(fields.into_iter().map(|(name, value)| (name, value.into())).collect()),
        }
    }
}

impl From<Data> for Value {
    fn from(data: Data) -> Self {
        match data {
            Data::Null => Self::Null,
            Data::Bool(value) => value.into(),
            Data::Signed(number) => number.into(),
            Data::Unsigned(number) => number.into(),
            Data::Float(number) => Number::from_f64(number).map_or(Self::Null, Self::Number),
            Data::Text(text) => text.into(),
            Data::List(items) => items.into_iter().map(Self::from).collect(),
            Data::Map(fields) => Self::Object(fields.into_iter().map(|(name, data)| (name, data.into())).collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn recorded(records: &[Data]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes).unwrap();
        records.iter().for_each(|record| writer.add(record).unwrap());
        bytes
    }

    fn any_json() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            (-1e9..1e9).prop_map(Value::from),
            ".*".prop_map(Value::from),
        ];
        leaf.prop_recursive(3, 20, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::btree_map(".*", inner, 0..4)
                    .prop_map(|fields| Value::Object(fields.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn any_json_reads_back_as_it_was_recorded(values in prop::collection::vec(any_json(), 0..5)) {
            let records: Vec<Data> = values.iter().cloned().map(Data::from).collect();
            let read: Vec<Data> = read(&recorded(&records)).unwrap();
            prop_assert_eq!(read.into_iter().map(Value::from).collect::<Vec<_>>(), values);
        }

        /// It is read or refused, and never more than what came.
        #[test]
        fn bent_bytes_are_read_or_refused(at in 0..60usize, with in any::<u8>(), cut in 0..60usize) {
            let mut bytes = recorded(&[json!({"a": [1, "b"]}).into(), Data::Text("some text of a record".into())]);
            let last = bytes.len() - 1;
            bytes[at.min(last)] ^= with;
            bytes.truncate(bytes.len().saturating_sub(cut));
            if let Ok(records) = read::<Data>(&bytes) {
                prop_assert!(records.len() <= bytes.len());
            }
        }
    }

    #[test]
    fn what_is_no_recording_or_cut_off_is_refused_and_says_why() {
        let whole = recorded(&[Data::Null, Data::Bool(true)]);
        let error = |bytes: &[u8]| read::<Data>(bytes).unwrap_err().to_string();
        assert!(error(b"{}").contains("no recording"));
        assert!(error(b"ksrec\x09").contains("version 9"));
        assert!(error(&whole[..whole.len() - 1]).contains("cut off after 1 records"));
        assert!(is_recording(&whole) && !is_recording(b"{\"source\": \"register\"}"));
    }

    #[test]
    fn a_recording_ends_at_its_bound() {
        let mut bytes = Vec::new();
        // The beginning has 6 bytes, and a record of null 5.
        let mut writer = Writer::bounded(&mut bytes, 16).unwrap();
        writer.add(&Data::Null).unwrap();
        writer.add(&Data::Null).unwrap();
        assert_eq!(writer.add(&Data::Null).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
        assert_eq!(read::<Data>(&bytes).unwrap().len(), 2, "what fitted is whole");
    }
}
