//! Arithmetic and order. What needs to look at its arguments one by one is in `program/run.rs`.

use std::cmp::Ordering;

use super::{Function, time};
use crate::value::{Error, Outcome, Value};

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        // Never called: the evaluation does them itself.
        "_?_:_" | "_&&_" | "_||_" | "_[_]" | "_[?_]" | "or" | "orValue" => |_| Err(Error::no_overload()),
        "!_" => |args| match args {
            [Value::Bool(value)] => Ok(Value::Bool(!value)),
            _ => Err(Error::no_overload()),
        },
        "@not_strictly_false" => |args| Ok(Value::Bool(!matches!(args, [Value::Bool(false)]))),
        "_==_" => |args| equal(args, true),
        "_!=_" => |args| equal(args, false),
        "_<_" => |args| ordered(args, Ordering::is_lt),
        "_<=_" => |args| ordered(args, Ordering::is_le),
        "_>_" => |args| ordered(args, Ordering::is_gt),
        "_>=_" => |args| ordered(args, Ordering::is_ge),
        "_+_" => add,
        "_-_" => subtract,
        "_*_" => multiply,
        "_/_" => divide,
        "_%_" => modulo,
        "-_" => |args| match args {
            [Value::Int(value)] => int(value.checked_neg()),
            [Value::Double(value)] => Ok(Value::Double(-value)),
            [Value::Duration(value)] => time::duration(value.checked_neg()),
            _ => Err(Error::no_overload()),
        },
        "@in" => |args| match args {
            [value, Value::List(list)] => Ok(Value::Bool(list.contains(value))),
            [value, Value::Map(map)] => Ok(Value::Bool(map.has(value))),
            _ => Err(Error::no_overload()),
        },
        _ => return None,
    })
}

fn equal<'a>(args: &[Value<'a>], wanted: bool) -> Outcome<'a> {
    match args {
        [a, b] => Ok(Value::Bool(a.equals(b) == wanted)),
        _ => Err(Error::no_overload()),
    }
}

fn ordered<'a>(args: &[Value<'a>], test: fn(Ordering) -> bool) -> Outcome<'a> {
    match args {
        [a, b] => Ok(Value::Bool(test(a.order(b)?))),
        _ => Err(Error::no_overload()),
    }
}

fn int<'a>(value: Option<i64>) -> Outcome<'a> {
    value.map(Value::Int).ok_or_else(|| Error::new("integer overflow"))
}

fn uint<'a>(value: Option<u64>) -> Outcome<'a> {
    value.map(Value::Uint).ok_or_else(|| Error::new("unsigned integer overflow"))
}

/// Sums of lists are made where they grow: see `program/run.rs`.
pub(super) fn add<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    match args {
        [Value::Int(a), Value::Int(b)] => int(a.checked_add(*b)),
        [Value::Uint(a), Value::Uint(b)] => uint(a.checked_add(*b)),
        [Value::Double(a), Value::Double(b)] => Ok(Value::Double(a + b)),
        [Value::Text(a), Value::Text(b)] => Ok(Value::from(format!("{}{}", &**a, &**b))),
        [Value::Bytes(a), Value::Bytes(b)] => Ok(Value::Bytes([&**a, &**b].concat().into())),
        [Value::Duration(a), Value::Duration(b)] => time::duration(a.checked_add(*b)),
        [Value::Time(time), Value::Duration(by)] | [Value::Duration(by), Value::Time(time)] => time.plus(*by),
        _ => Err(Error::no_overload()),
    }
}

fn subtract<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    match args {
        [Value::Int(a), Value::Int(b)] => int(a.checked_sub(*b)),
        [Value::Uint(a), Value::Uint(b)] => uint(a.checked_sub(*b)),
        [Value::Double(a), Value::Double(b)] => Ok(Value::Double(a - b)),
        [Value::Duration(a), Value::Duration(b)] => time::duration(a.checked_sub(*b)),
        [Value::Time(time), Value::Duration(by)] => {
            time.plus(by.checked_neg().ok_or_else(|| Error::new("timestamp overflow"))?)
        }
        [Value::Time(a), Value::Time(b)] => time::duration(a.since(b)),
        _ => Err(Error::no_overload()),
    }
}

fn multiply<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    match args {
        [Value::Int(a), Value::Int(b)] => int(a.checked_mul(*b)),
        [Value::Uint(a), Value::Uint(b)] => uint(a.checked_mul(*b)),
        [Value::Double(a), Value::Double(b)] => Ok(Value::Double(a * b)),
        _ => Err(Error::no_overload()),
    }
}

fn divide<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    match args {
        [Value::Int(_), Value::Int(0)] | [Value::Uint(_), Value::Uint(0)] => Err(Error::new("division by zero")),
        [Value::Int(a), Value::Int(b)] => int(a.checked_div(*b)),
        [Value::Uint(a), Value::Uint(b)] => uint(a.checked_div(*b)),
        [Value::Double(a), Value::Double(b)] => Ok(Value::Double(a / b)),
        _ => Err(Error::no_overload()),
    }
}

fn modulo<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    match args {
        [Value::Int(_), Value::Int(0)] | [Value::Uint(_), Value::Uint(0)] => Err(Error::new("modulus by zero")),
        [Value::Int(a), Value::Int(b)] => int(a.checked_rem(*b)),
        [Value::Uint(a), Value::Uint(b)] => uint(a.checked_rem(*b)),
        _ => Err(Error::no_overload()),
    }
}
