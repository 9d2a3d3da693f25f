//! Bounds of custom resources.

use keelstone_machinery::constants::{BODY_BYTES_MAX, BODY_VALUES_MAX};

/// How many fields of a version selectors may ask for.
pub const SELECTABLE_FIELDS_MAX: usize = 8;
/// The longest warning of a deprecated version, in bytes.
pub const DEPRECATION_WARNING_BYTES_MAX: usize = 256;
/// Filters within filters in a column's JSONPath; a deeper path gives empty cells. Kubernetes reads only one level.
pub const JSON_PATH_FILTER_DEPTH_MAX: usize = 2;
/// The values of all defaults of a schema, each with the defaults within it filled in; a definition with more is refused.
pub const DEFAULT_VALUES_MAX: usize = 1_000_000;
/// A text counts as one more of those values for so many bytes.
pub const DEFAULT_BYTES_PER_VALUE: usize = 32;
/// The values of an object once its defaults are filled in; more are a 413. The largest body without defaults has as many.
pub const FILLED_VALUES_MAX: usize = BODY_VALUES_MAX + BODY_BYTES_MAX / DEFAULT_BYTES_PER_VALUE;
