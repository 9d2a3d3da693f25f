//! The values that expressions work on. Parts of objects are looked at where they are and never copied.

mod compare;
mod json;
mod list;
mod map;
mod show;

use std::{borrow::Cow, fmt, ops::Deref, sync::Arc};

pub use list::List;
pub use map::{Key, Made, Map};

use crate::{
    library::{authorizer::Check, format::Format, net::Cidr, semver::Semver, time::Time, urls::Url},
    types::Type,
};
use keelstone_machinery::quantity::Quantity;

/// Why there is no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// An error that `&&` and `||` can do without.
    Evaluation(Cow<'static, str>),
    /// The evaluation costs more than it may.
    Cost,
}

pub(crate) type Outcome<'a> = Result<Value<'a>, Error>;

impl Error {
    pub(crate) fn new(text: impl Into<Cow<'static, str>>) -> Self {
        Self::Evaluation(text.into())
    }

    /// No form of a function takes these values.
    pub(crate) fn no_overload() -> Self {
        Self::new("no such overload")
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Evaluation(text) => text,
            Self::Cost => "operation cancelled: actual cost limit exceeded",
        })
    }
}

impl std::error::Error for Error {}

#[derive(Clone, Debug)]
pub enum Value<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    Text(Text<'a>),
    Bytes(Arc<[u8]>),
    /// In nanoseconds.
    Duration(i64),
    Time(Time),
    List(List<'a>),
    Map(Map<'a>),
    /// An object that the expression makes.
    Made(Arc<Made<'a>>),
    /// A type, by its name.
    Type(Arc<str>),
    Optional(Option<Arc<Value<'a>>>),
    Quantity(Quantity),
    Url(Arc<Url>),
    Ip(std::net::IpAddr),
    Cidr(Cidr),
    Format(&'static Format),
    Semver(Arc<Semver>),
    Check(Arc<Check<'a>>),
    /// A constant regular expression, compiled once. No expression sees it as a value.
    Pattern(Arc<regex::Regex>),
}

/// A string: a part of an object, or one of its own.
#[derive(Clone, Debug)]
pub enum Text<'a> {
    Part(&'a str),
    Own(Arc<str>),
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Self::Part(text) => text,
            Self::Own(text) => text,
        }
    }
}

impl From<String> for Value<'_> {
    fn from(text: String) -> Self {
        Self::Text(Text::Own(text.into()))
    }
}

impl<'a> From<&'a str> for Value<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(Text::Part(text))
    }
}

impl<'a> From<Vec<Value<'a>>> for Value<'a> {
    fn from(list: Vec<Value<'a>>) -> Self {
        Self::List(List::Own(Arc::new(list)))
    }
}

impl<'a> Value<'a> {
    pub fn some(value: Value<'a>) -> Self {
        Self::Optional(Some(Arc::new(value)))
    }

    /// The type of a literal.
    pub(crate) fn literal_type(&self) -> Type {
        match self {
            Self::Null => Type::Null,
            Self::Bool(_) => Type::Bool,
            Self::Int(_) => Type::Int,
            Self::Uint(_) => Type::Uint,
            Self::Double(_) => Type::Double,
            Self::Text(_) => Type::Text,
            Self::Bytes(_) => Type::Bytes,
            Self::Type(_) => Type::Type(Type::Dyn.into()),
            _ => Type::Dyn,
        }
    }

    /// The name of the value's type, as `type(x)` gives it.
    pub fn type_name(&self) -> &str {
        match self {
            Self::Null => "null_type",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint",
            Self::Double(_) => "double",
            Self::Text(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::Duration(_) => "google.protobuf.Duration",
            Self::Time(_) => "google.protobuf.Timestamp",
            Self::List(_) => "list",
            Self::Map(_) => "map",
            Self::Made(made) => &made.name,
            Self::Type(_) => "type",
            Self::Optional(_) => "optional_type",
            Self::Quantity(_) => "kubernetes.Quantity",
            Self::Url(_) => "kubernetes.URL",
            Self::Ip(_) => "net.IP",
            Self::Cidr(_) => "net.CIDR",
            Self::Format(_) => "kubernetes.NamedFormat",
            Self::Semver(_) => "kubernetes.Semver",
            Self::Check(check) => check.type_name(),
            Self::Pattern(_) => "string",
        }
    }

    /// The size that costs depend on: characters, bytes, items; 1 for all other values.
    pub(crate) fn size(&self) -> u64 {
        let size = match self {
            Self::Text(text) => text.chars().count(),
            Self::Pattern(pattern) => pattern.as_str().chars().count(),
            Self::Bytes(bytes) => bytes.len(),
            Self::List(list) => list.len(),
            Self::Map(map) => map.len(),
            Self::Ip(std::net::IpAddr::V4(_)) => 4,
            Self::Ip(std::net::IpAddr::V6(_)) => 16,
            Self::Cidr(cidr) => usize::from(cidr.bits).div_ceil(8),
            _ => 1,
        };
        size as u64
    }

    pub fn as_text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// True for what `optional.ofNonZeroValue` takes for nothing.
    pub(crate) fn is_zero(&self) -> bool {
        match self {
            Self::Null => true,
            Self::Bool(value) => !value,
            Self::Int(0) | Self::Uint(0) | Self::Duration(0) => true,
            Self::Double(value) => *value == 0.0,
            Self::Text(text) => text.is_empty(),
            Self::Bytes(bytes) => bytes.is_empty(),
            Self::List(list) => list.is_empty(),
            Self::Map(map) => map.is_empty(),
            Self::Made(made) => made.fields.is_empty(),
            _ => false,
        }
    }
}
