//! The Common Expression Language as Kubernetes speaks it: reading, types, evaluation with costs, the libraries of Kubernetes,
//! and the rules that the schema of a custom resource may have. Pure: values in, a value or an error out.
//!
//! `syntax` makes a tree of the text, `check` finds types and the forms of functions, `program` makes of both what is evaluated,
//! `library` has the functions. `rules` uses all of it for `x-kubernetes-validations`, `policy` for admission policies and the
//! conditions of webhooks, `devices` for claims of devices.

mod check;
pub mod constants;
mod devices;
mod estimate;
mod facts;
pub mod formats;
mod issue;
mod library;
pub mod policy;
mod program;
mod rules;
mod schema;
mod syntax;
mod types;
mod value;

pub use check::Env;
pub use devices::{Device, DeviceSelector, version};
pub use facts::kind_type;
pub use issue::Issues;
pub use library::authorizer::{Authorizer, Check, Decision, Question, Target};
pub use library::regex::compile as pattern;
pub use policy::Conditions;
pub use program::{Inputs, Program};
pub use rules::{RuleResults, Rules};
pub use schema::{Schema, escape};
pub use types::{Struct, Type};
pub use value::{Error, Key, List, Made, Map, Text, Value};

#[deprecated(since = "0.2.0", note = "use `RuleResults`")]
pub type Found = RuleResults;
