//! The highest possible cost of an expression, from the bounds that the schema sets on lists, maps and strings.

mod calls;
mod range;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::{
    check::Checked,
    schema::{Schema, Shape, unescape},
    syntax::{Expr, Fold, Kind, RESULT},
    types::Type,
    value::Value,
};
pub(crate) use range::Range;

/// The most that the expression costs. `self` and `oldSelf` are of the schema.
pub(crate) fn cost_max(checked: &Checked, schema: &Schema) -> u64 {
    let mut estimate = Estimate { checked, schema, locals: Vec::new() };
    estimate.of(&checked.tree.root).cost.max
}

/// The estimate for a part of the expression.
#[derive(Clone)]
struct NodeEstimate<'s> {
    cost: Range,
    size: Option<Range>,
    items: Option<Items>,
    origin: Option<Origin<'s>>,
    ty: Type,
    number: Option<i64>,
}

/// The sizes of what is in a list or a map.
#[derive(Clone, Copy)]
struct Items {
    is_list: bool,
    key: Range,
    value: Range,
}

/// Where in the schema a value comes from.
#[derive(Clone, Copy)]
enum Origin<'s> {
    At(&'s Schema),
    /// A key of a map, of this size.
    Key(u64),
    /// Below a place that the schema does not know.
    Lost,
}

struct Local<'s> {
    name: Arc<str>,
    found: NodeEstimate<'s>,
}

impl<'s> Origin<'s> {
    fn size(self) -> Option<Range> {
        match self {
            Self::At(schema) => Some(Range { min: 0, max: schema.elements_max }),
            Self::Key(max) => Some(Range { min: 0, max }),
            Self::Lost => None,
        }
    }

    /// The origin of the items of a list, or of the values of a map, that comes from here.
    fn inner(self) -> Self {
        match self {
            Self::At(Schema { shape: Shape::List { items, .. }, .. }) => Self::At(items),
            Self::At(Schema { shape: Shape::Map(values), .. }) => Self::At(values),
            _ => Self::Lost,
        }
    }
}

impl<'s> NodeEstimate<'s> {
    fn size(&self) -> Range {
        self.size.unwrap_or(Range::UNKNOWN)
    }

    /// The size of an item of this list.
    fn item_size(&self) -> Range {
        self.origin.and_then(|origin| origin.inner().size()).unwrap_or(Range::UNKNOWN)
    }
}

/// Items of both.
fn joined(a: Option<Items>, b: Option<Items>) -> Option<Items> {
    let (a, b) = (a?, b?);
    Some(Items { is_list: a.is_list, key: a.key.union(b.key), value: a.value.union(b.value) })
}

fn is_scalar(ty: &Type) -> bool {
    match ty {
        Type::Optional(inner) => is_scalar(inner),
        other => matches!(other, Type::Bool | Type::Int | Type::Uint | Type::Double | Type::Duration | Type::Time),
    }
}

struct Estimate<'s> {
    checked: &'s Checked,
    schema: &'s Schema,
    locals: Vec<Local<'s>>,
}

impl<'s> Estimate<'s> {
    /// An origin below another one. A value that comes from nowhere in the schema counts as if it was the root.
    fn below(&self, origin: Option<Origin<'s>>, step: impl FnOnce(Origin<'s>) -> Origin<'s>) -> Option<Origin<'s>> {
        Some(origin.map_or(Origin::At(self.schema), step))
    }

    fn of(&mut self, expr: &Expr) -> NodeEstimate<'s> {
        let mut found = NodeEstimate {
            cost: Range::fixed(0),
            size: None,
            items: None,
            origin: None,
            ty: self.checked.ty(expr).clone(),
            number: None,
        };
        let mut known = None;
        match &expr.kind {
            Kind::Literal(value) => {
                known = Some(Range::fixed(value.size()));
                found.number = if let Value::Int(number) = value { Some(*number) } else { None };
            }
            Kind::Ident(name) => {
                found.cost = Range::fixed(1);
                match self.locals.iter().rev().find(|local| local.name == *name) {
                    Some(local) => {
                        (found.origin, found.items) = (local.found.origin, local.found.items);
                        found.cost = local.found.cost;
                        found.size = local.found.size;
                    }
                    None => found.origin = Some(Origin::At(self.schema)),
                }
            }
            Kind::Select { operand, field, test } => {
                let operand = self.of(operand);
                found.cost = operand.cost;
                if !test {
                    let costs = matches!(operand.ty, Type::Map(_) | Type::Struct(_));
                    found.cost = found.cost.add(Range::fixed(u64::from(costs)));
                    found.origin = self.below(operand.origin, |origin| match origin {
                        Origin::At(schema) => {
                            let known = unescape(field).and_then(|name| schema.field(&name));
                            known.map_or(Origin::Lost, Origin::At)
                        }
                        _ => Origin::Lost,
                    });
                }
            }
            Kind::Call { .. } => self.call(expr, &mut found),
            Kind::List(items) => {
                let parts: Vec<NodeEstimate> = items.iter().map(|item| self.of(&item.value)).collect();
                found.cost = costs(&parts).add(Range::fixed(10));
                found.items = Some(Items { is_list: true, key: Range::fixed(1), value: sizes(parts.iter()) });
                known = Some(Range::fixed(items.len() as u64));
            }
            Kind::Map(entries) => {
                let both = entries.iter().flat_map(|entry| [&entry.key, &entry.value]);
                let parts: Vec<NodeEstimate> = both.map(|part| self.of(part)).collect();
                found.cost = costs(&parts).add(Range::fixed(30));
                let (key, value) = (sizes(parts.iter().step_by(2)), sizes(parts.iter().skip(1).step_by(2)));
                found.items = Some(Items { is_list: false, key, value });
                known = Some(Range::fixed(entries.len() as u64));
            }
            Kind::Struct { fields, .. } => {
                let parts: Vec<NodeEstimate> = fields.iter().map(|field| self.of(&field.value)).collect();
                found.cost = costs(&parts).add(Range::fixed(40));
            }
            Kind::Fold(fold) => self.fold(fold, &mut found),
        }
        // The size that the schema gives for a place is better than the size that follows from a loop over it.
        let from_loop = if matches!(expr.kind, Kind::Ident(_)) { found.size.take() } else { None };
        let scalar = is_scalar(&found.ty).then(|| Range::fixed(1));
        found.size = found.size.or(known).or(found.origin.and_then(Origin::size)).or(scalar).or(from_loop);
        found
    }

    fn call(&mut self, expr: &Expr, found: &mut NodeEstimate<'s>) {
        let Kind::Call { function, target, args } = &expr.kind else { return };
        let parts: Vec<NodeEstimate> = target.as_deref().into_iter().chain(args).map(|arg| self.of(arg)).collect();
        let all = costs(&parts);
        match (&**function, parts.as_slice()) {
            ("dyn", [arg]) => {
                found.cost = all.add(Range::fixed(1));
                (found.size, found.items) = (arg.size, arg.items);
                return;
            }
            ("_&&_" | "_||_", [left, right]) => {
                found.cost = Range { min: left.cost.min, max: left.cost.add(right.cost).max };
                return;
            }
            ("_?_:_", [condition, then, otherwise]) => {
                found.cost = condition.cost.add(then.cost.union(otherwise.cost));
                found.size = Some(then.size().union(otherwise.size()));
                found.items = joined(then.items, otherwise.items);
                return;
            }
            ("_+_", [left, right]) => found.items = joined(left.items, right.items),
            ("_[_]", [operand, _]) => found.origin = self.below(operand.origin, Origin::inner),
            _ => {}
        }
        let mut cost: Option<Range> = None;
        for overload in self.checked.overloads.get(&expr.id).into_iter().flatten() {
            let (one, size) = calls::cost(function, overload, &parts);
            cost = Some(cost.map_or(one, |cost| cost.union(one)));
            found.size = match (found.size, size) {
                (Some(a), Some(b)) => Some(a.union(b)),
                (a, b) => a.or(b),
            };
            if ["index_list", "index_map"].contains(overload) {
                found.size = parts[0].items.map(|items| items.value);
            }
        }
        found.cost = all.add(cost.unwrap_or(Range::fixed(0)));
    }

    fn with<T>(&mut self, locals: Vec<Local<'s>>, part: impl FnOnce(&mut Self) -> T) -> T {
        let outside = self.locals.len();
        self.locals.extend(locals);
        let out = part(self);
        self.locals.truncate(outside);
        out
    }

    fn fold(&mut self, fold: &Fold, found: &mut NodeEstimate<'s>) {
        let range = self.of(&fold.range);
        let init = self.of(&fold.init);
        // Reading a variable costs 1. An optional that is looked at twice counts as evaluated twice.
        let is_optional = *fold.accu == *"@optional";
        let reading = if is_optional { init.cost } else { Range::fixed(1) };
        let accu = || Local { name: fold.accu.clone(), found: NodeEstimate { cost: reading, ..init.clone() } };
        let binds = matches!(fold.condition.kind, Kind::Literal(Value::Bool(false))) && *fold.accu != *RESULT;
        if binds {
            let result = self.with(vec![accu()], |estimate| estimate.of(&fold.result));
            found.cost = if is_optional { result.cost } else { range.cost.add(init.cost).add(result.cost) };
            (found.size, found.items) = (result.size, result.items);
            return;
        }
        let is_list = range.items.map_or(matches!(range.ty, Type::List(_)), |items| items.is_list);
        let local = |name: &Arc<str>, is_key: bool| {
            let size = range.items.map(|items| if is_key { items.key } else { items.value });
            let origin = self.below(range.origin, |origin| match origin {
                origin if !is_key => origin.inner(),
                Origin::At(Schema { shape: Shape::Map(_), key_max, .. }) => Origin::Key(*key_max),
                _ => Origin::Lost,
            });
            let found = NodeEstimate { cost: Range::fixed(1), size, items: None, origin, ty: Type::Dyn, number: None };
            Local { name: name.clone(), found }
        };
        let locals = match &fold.var2 {
            Some(second) => vec![accu(), local(&fold.var, true), local(second, false)],
            None => vec![accu(), local(&fold.var, !is_list)],
        };
        let (each, step) = self.with(locals, |estimate| {
            let (condition, step) = (estimate.of(&fold.condition), estimate.of(&fold.step));
            (condition.cost.add(step.cost), step)
        });
        let result = self.with(vec![accu()], |estimate| estimate.of(&fold.result));
        let count = range.size();
        found.cost = range.cost.add(init.cost).add(result.cost).add(count.times(each));
        if matches!(fold.init.kind, Kind::List(_) | Kind::Map(_)) {
            (found.size, found.items) = (Some(count), step.items);
        } else {
            found.size = init.size;
        }
    }
}

fn costs(parts: &[NodeEstimate]) -> Range {
    parts.iter().fold(Range::fixed(0), |sum, part| sum.add(part.cost))
}

fn sizes<'f, 's: 'f>(parts: impl Iterator<Item = &'f NodeEstimate<'s>>) -> Range {
    parts.map(NodeEstimate::size).reduce(Range::union).unwrap_or(Range::fixed(0))
}
