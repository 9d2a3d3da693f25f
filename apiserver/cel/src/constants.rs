//! Limits of expressions. The costs are in CEL's own unit, about the work of reading one field.

/// The length of an expression.
pub const EXPRESSION_CHARS_MAX: usize = 100_000;
/// How deep expressions may be nested, brackets and chains of calls included.
pub const DEPTH_MAX: u32 = 250;
/// How deep an evaluation may get, with the variables that it evaluates on its way.
pub const EVALUATION_DEPTH_MAX: u32 = 500;
/// Errors that are told of one expression.
pub const ISSUES_MAX: usize = 100;
/// The longest line that an error repeats.
pub const SNIPPET_BYTES_MAX: usize = 16_384;

/// The cost of one evaluation.
pub const CALL_COST_MAX: u64 = 1_000_000;
/// The cost of all rules on one object, or of all of a policy's expressions.
pub const OBJECT_COST_MAX: u64 = 10_000_000;
/// The cost of all match conditions on one request.
pub const CONDITIONS_COST_MAX: u64 = 2_500_000;
/// The estimated cost of one rule of a schema, over all places where it may hold.
pub const RULE_ESTIMATE_MAX: u64 = 10_000_000;
/// The estimated cost of all rules of a schema.
pub const SCHEMA_ESTIMATE_MAX: u64 = 100_000_000;

/// The largest request, from which the size of fields without a bound is estimated.
pub const REQUEST_BYTES_MAX: u64 = 3 * 1024 * 1024;
/// The message that an expression makes.
pub const MESSAGE_BYTES_MAX: usize = 5 * 1024;
/// Numbers that `lists.range` makes.
pub const RANGE_ITEMS_MAX: i64 = 1_000_000;
/// Digits after the point that `format` writes.
pub const PRECISION_MAX: usize = 1_000;
/// The memory of one compiled regular expression.
pub const REGEX_BYTES_MAX: usize = 10 * 1024 * 1024;
/// The memory of the regular expressions that one expression keeps compiled; further ones are compiled when they are
/// needed. An evaluation that compiles more than this is over its cost.
pub const PATTERNS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The memory of the regular expressions in all selectors of one claim; a claim with more is refused.
pub const CLAIM_PATTERNS_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A regular expression that an evaluation compiles costs one unit for so many bytes, beyond the bytes that are free.
pub const PATTERN_BYTES_PER_COST: usize = 32;
pub const PATTERN_BYTES_FREE: usize = 128 * 1024;
/// The longest text that a function makes, and so about what an evaluation can hold.
pub const TEXT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Items and entries that one evaluation moves into lists and maps.
pub const MOVED_ITEMS_MAX: u64 = 2_000_000;
/// How deep a variable's value may be nested.
pub const VALUE_DEPTH_MAX: u32 = 250;
/// The steps of one evaluation through values within its own lists and maps; more is over its cost. A value can hold
/// another many times, so that a cheap one has more parts than can ever be compared or written.
pub const WEIGHT_MAX: u64 = 10_000_000;
/// A text within such a value weighs one more for so many bytes.
pub const TEXT_BYTES_PER_WEIGHT: usize = 32;
/// The bytes per unit of weight of a text that a function makes: 40 MB in all, the most that Kubernetes'
/// costs allow where types are known.
pub const MADE_BYTES_PER_WEIGHT: usize = 4;
/// The bytes per unit of weight of a text that is passed to a function.
pub const PASSED_BYTES_PER_WEIGHT: usize = 1024;
/// What a value that is written as text weighs, against one that is compared.
pub const WRITING_WEIGHT: u64 = 32;
/// How deep an evaluation's own lists and maps, and the types of an expression, may be nested.
pub const NESTING_MAX: u32 = 500;
/// The steps of the checker through the parts of types, for an expression and for each of its nodes; an expression that
/// needs more is refused. `{x: x}` has twice the parts of `x`, so a short expression can have a type that fills all memory.
pub const TYPE_STEPS_MAX: usize = 200_000;
pub const TYPE_STEPS_PER_NODE: usize = 16;
