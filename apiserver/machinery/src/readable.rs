//! The rule that keeps a value readable: for storage, which decodes what it wrote, and for clients, which send it back.
//!
//! A body is checked while it is decoded. Patches, admission and the tracking of fields make new values from checked
//! ones, so their results are checked again.

use serde_json::Value;

use crate::constants::BODY_DEPTH_MAX;

/// serde_json takes a map that begins with this key for a wrapper, and decodes the string behind it in the map's place,
/// with a new limit of depth. JSON from outside is therefore decoded with [`crate::codec::decode_json`], which
/// refuses the key.
pub const RESERVED_KEY: &str = "$serde_json::private::RawValue";

/// Why a value could not be read back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    TooDeep,
    ReservedKey,
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::TooDeep => write!(f, "exceeded max depth: an object has at most {BODY_DEPTH_MAX} levels"),
            Self::ReservedKey => write!(f, "the key {RESERVED_KEY:?} is reserved"),
        }
    }
}

/// Checks a value that may have `levels` levels of lists and maps. The recursion ends there, however deep the value is.
///
/// # Errors
/// The first fault that is found.
pub fn check(value: &Value, levels: usize) -> Result<(), Fault> {
    let below = || levels.checked_sub(1).ok_or(Fault::TooDeep);
    match value {
        Value::Array(list) => below().and_then(|below| list.iter().try_for_each(|item| check(item, below))),
        Value::Object(map) => {
            let below = below()?;
            map.iter().try_for_each(|(key, item)| match key.as_str() {
                RESERVED_KEY => Err(Fault::ReservedKey),
                _ => check(item, below),
            })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn levels_are_counted_as_the_decoder_counts_them() {
        for levels in [BODY_DEPTH_MAX, BODY_DEPTH_MAX + 1] {
            let value = (1..levels).fold(json!({}), |inner, _| json!([inner]));
            let decoded = crate::codec::decode_json(value.to_string().as_bytes());
            assert_eq!(check(&value, BODY_DEPTH_MAX).is_ok(), levels == BODY_DEPTH_MAX);
            assert_eq!(decoded.is_ok(), levels == BODY_DEPTH_MAX);
        }
    }

    #[test]
    fn the_reserved_key_is_the_one_that_serde_json_cannot_read_back() {
        let value = json!({"a": {RESERVED_KEY: 1}});
        assert!(serde_json::from_str::<Value>(&value.to_string()).is_err());
        assert_eq!(check(&value, BODY_DEPTH_MAX), Err(Fault::ReservedKey));
    }
}
