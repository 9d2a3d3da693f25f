//! The parameters that classes of storage hand to their driver.

use keelstone_machinery::field::Causes;
use serde_json::Value;

use crate::check;
use crate::json::{entries, size, text};

const PARAMETERS_MAX: usize = 512;
const PARAMETERS_BYTES_MAX: usize = 256 * 1024;

/// The rules of `parameters`.
pub fn check(object: &Value, causes: &mut Causes) {
    if size(object, "parameters") > PARAMETERS_MAX {
        return check::too_long(causes, "parameters", PARAMETERS_MAX);
    }
    let mut bytes = 0;
    for (key, value) in entries(object, "parameters") {
        if key.is_empty() {
            check::invalid(causes, "parameters", &"".into(), "field can not be empty.");
        }
        bytes += key.len() + value.as_str().map_or(0, str::len);
    }
    if bytes > PARAMETERS_BYTES_MAX {
        check::too_long(causes, "parameters", PARAMETERS_BYTES_MAX);
    }
}

/// The rules of the driver's name in `field`.
pub fn check_driver(object: &Value, field: &str, causes: &mut Causes) {
    match text(object, field) {
        "" => check::required(causes, field, ""),
        driver => check::qualified_name(causes, field, &driver.to_lowercase()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn parameters_at_their_bounds() {
        let errors = |count: usize, bytes: usize| {
            let parameters: serde_json::Map<_, _> =
                (0..count).map(|i| (format!("{i:03}"), Value::from("x".repeat(bytes)))).collect();
            let mut causes = Causes::new();
            check(&json!({"parameters": parameters}), &mut causes);
            causes.len()
        };
        assert_eq!((errors(PARAMETERS_MAX, 1), errors(PARAMETERS_MAX + 1, 1)), (0, 1));
        assert_eq!((errors(1, PARAMETERS_BYTES_MAX - 3), errors(1, PARAMETERS_BYTES_MAX - 2)), (0, 1));
    }
}
