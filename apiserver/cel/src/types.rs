use std::{collections::BTreeMap, fmt, sync::Arc};

/// The static type of a value, known before evaluation.
#[derive(Clone, Debug, PartialEq)]
pub enum Type {
    /// `dyn`: the type is known only when the expression is evaluated.
    Dyn,
    /// The type of an expression that has an error already.
    Error,
    Null,
    Bool,
    Int,
    Uint,
    Double,
    Text,
    Bytes,
    Duration,
    Time,
    List(Arc<Type>),
    Map(Arc<(Type, Type)>),
    Type(Arc<Type>),
    Optional(Arc<Type>),
    Struct(Struct),
    /// A type without fields, such as `net.IP`.
    Opaque(&'static str),
    /// To be found out: of a function's declaration, or of an empty list.
    Param(u32),
}

/// A type with named fields. Types of one name are one type.
#[derive(Clone, Debug)]
pub struct Struct(Arc<Named>);

#[derive(Debug)]
struct Named {
    name: String,
    /// `None`: any field, of any type.
    fields: Option<BTreeMap<String, Type>>,
}

impl Struct {
    pub fn new(name: impl Into<String>, fields: BTreeMap<String, Type>) -> Self {
        Self(Arc::new(Named { name: name.into(), fields: Some(fields) }))
    }

    /// A type of which nothing but the name is known.
    pub fn open(name: impl Into<String>) -> Self {
        Self(Arc::new(Named { name: name.into(), fields: None }))
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The type of a field. Fields that are named by a word of the language have two names.
    pub fn field(&self, name: &str) -> Option<Type> {
        let Some(fields) = &self.0.fields else { return Some(Type::Dyn) };
        fields.get(name).or_else(|| fields.get(&format!("__{name}__"))).cloned()
    }
}

impl PartialEq for Struct {
    fn eq(&self, other: &Self) -> bool {
        self.0.name == other.0.name
    }
}

impl Type {
    pub fn list(item: Type) -> Self {
        Self::List(Arc::new(item))
    }

    pub fn map(key: Type, value: Type) -> Self {
        Self::Map(Arc::new((key, value)))
    }

    pub fn optional(value: Type) -> Self {
        Self::Optional(Arc::new(value))
    }

    pub(crate) fn is_dyn(&self) -> bool {
        matches!(self, Self::Dyn)
    }

    pub(crate) fn is_dyn_or_error(&self) -> bool {
        matches!(self, Self::Dyn | Self::Error)
    }

    /// The type within an optional, and whether it was one.
    pub(crate) fn unwrapped(&self) -> (&Type, bool) {
        match self {
            Self::Optional(inner) => (inner, true),
            other => (other, false),
        }
    }

    /// The name that `type(x)` is compared with.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Dyn | Self::Param(_) => "dyn",
            Self::Error => "error",
            Self::Null => "null_type",
            Self::Bool => "bool",
            Self::Int => "int",
            Self::Uint => "uint",
            Self::Double => "double",
            Self::Text => "string",
            Self::Bytes => "bytes",
            Self::Duration => "google.protobuf.Duration",
            Self::Time => "google.protobuf.Timestamp",
            Self::List(_) => "list",
            Self::Map(_) => "map",
            Self::Type(_) => "type",
            Self::Optional(_) => "optional_type",
            Self::Struct(ty) => ty.name(),
            Self::Opaque(name) => name,
        }
    }
}

impl fmt::Display for Type {
    /// As errors show it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error => f.write_str("!error!"),
            Self::Null => f.write_str("null"),
            Self::Duration => f.write_str("duration"),
            Self::Time => f.write_str("timestamp"),
            Self::List(item) => write!(f, "list({item})"),
            Self::Map(parts) => write!(f, "map({}, {})", parts.0, parts.1),
            Self::Type(of) if of.is_dyn() => f.write_str("type"),
            Self::Type(of) => write!(f, "type({of})"),
            Self::Optional(inner) => write!(f, "optional_type({inner})"),
            other => f.write_str(other.name()),
        }
    }
}
