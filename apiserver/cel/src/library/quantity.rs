//! Resource quantities, and the comparisons that they share with versions.

use std::cmp::Ordering;

use super::{Function, text};
use crate::value::{Error, Value};
use keelstone_machinery::quantity::Quantity;

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        "quantity" => |args| {
            let parsed = Quantity::parse(text(args)?);
            parsed.map(Value::Quantity).map_err(|error| Error::new(error.to_string()))
        },
        "isQuantity" => |args| text(args).map(|text| Value::Bool(Quantity::parse(text).is_ok())),
        "sign" => |args| {
            let quantity = quantity(args)?;
            Ok(Value::Int(if quantity.is_zero() {
                0
            } else if quantity.is_negative() {
                -1
            } else {
                1
            }))
        },
        "asApproximateFloat" => |args| quantity(args).map(|quantity| Value::Double(quantity.as_f64())),
        "isInteger" => |args| quantity(args).map(|quantity| Value::Bool(whole(quantity).is_some())),
        "asInteger" => {
            |args| whole(quantity(args)?).map(Value::Int).ok_or_else(|| Error::new("cannot convert value to integer"))
        }
        "add" => |args| two(args).map(|(a, b)| Value::Quantity(a.add(b))),
        "sub" => |args| two(args).map(|(a, b)| Value::Quantity(a.sub(b))),
        "isGreaterThan" => |args| compare(args).map(|order| Value::Bool(order.is_gt())),
        "isLessThan" => |args| compare(args).map(|order| Value::Bool(order.is_lt())),
        "compareTo" => |args| compare(args).map(|order| Value::Int(order as i64)),
        _ => return None,
    })
}

fn quantity(args: &[Value]) -> Result<Quantity, Error> {
    match args {
        [Value::Quantity(quantity)] => Ok(*quantity),
        _ => Err(Error::no_overload()),
    }
}

/// The largest number stands for all that are larger.
fn whole(quantity: Quantity) -> Option<i64> {
    Some(quantity.units()).filter(|units| *units < i64::MAX && Quantity::from_units(*units) == quantity)
}

fn two(args: &[Value]) -> Result<(Quantity, Quantity), Error> {
    match args {
        [Value::Quantity(a), Value::Quantity(b)] => Ok((*a, *b)),
        [Value::Quantity(a), Value::Int(b)] => Ok((*a, Quantity::from_units(*b))),
        _ => Err(Error::no_overload()),
    }
}

fn compare(args: &[Value]) -> Result<Ordering, Error> {
    match args {
        [Value::Quantity(a), Value::Quantity(b)] => Ok(a.cmp(b)),
        [Value::Semver(a), Value::Semver(b)] => Ok((**a).cmp(b)),
        _ => Err(Error::no_overload()),
    }
}
