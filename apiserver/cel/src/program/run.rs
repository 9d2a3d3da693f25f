//! Evaluation.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Inputs,
    plan::{Access, Call, Fold, Node},
    weight::{Use, Weight},
};
use crate::{
    constants::{CALL_COST_MAX, EVALUATION_DEPTH_MAX, MOVED_ITEMS_MAX, PATTERN_BYTES_FREE, PATTERN_BYTES_PER_COST},
    library::{lists, patterns::Patterns},
    value::{Error, Key, List, Made, Map, Outcome, Value},
};

/// Costs of making values.
const LIST_COST: u64 = 10;
const MAP_COST: u64 = 30;
const STRUCT_COST: u64 = 40;

/// Evaluates an expression, `depth` levels within others.
pub(super) fn run<'a>(root: &Node, inputs: &Inputs<'a>, depth: u32) -> Outcome<'a> {
    let (weight, patterns) = (Weight::default(), Patterns::default());
    let mut run = Run { inputs, depth, cost: 0, moved: 0, weight, patterns, locals: Vec::new() };
    let out = run.eval(root).and_then(|value| run.weight.add(&value, Use::Compare).map(|()| value));
    inputs.spend(run.cost);
    out
}

struct Run<'r, 'a> {
    inputs: &'r Inputs<'a>,
    depth: u32,
    cost: u64,
    /// Items and entries that were moved into lists and maps.
    moved: u64,
    weight: Weight,
    /// The regular expressions that were not compiled with the expression.
    patterns: Patterns,
    /// The variables of comprehensions. An error may be the result so far: what follows may do without it.
    locals: Vec<Outcome<'a>>,
}

impl<'a> Run<'_, 'a> {
    fn charge(&mut self, cost: u64) -> Result<(), Error> {
        self.cost = self.cost.saturating_add(cost);
        if self.cost > CALL_COST_MAX {
            return Err(Error::Cost);
        }
        Ok(())
    }

    fn moved(&mut self, items: usize) -> Result<(), Error> {
        self.moved = self.moved.saturating_add(items as u64);
        if self.moved > MOVED_ITEMS_MAX {
            return Err(Error::Cost);
        }
        Ok(())
    }

    fn eval(&mut self, node: &Node) -> Outcome<'a> {
        if self.depth >= EVALUATION_DEPTH_MAX {
            return Err(Error::new("the expression is nested too deep"));
        }
        self.depth += 1;
        let out = match node {
            Node::Constant(value) => Ok(value.clone()),
            Node::Variable(_) | Node::Lazy(_) | Node::Local { .. } => self.name(node),
            Node::Select { operand, field, access } => self.select(operand, field, *access),
            Node::Index { operand, index, access } => self.index(operand, index, *access),
            Node::And(args) => self.logic(args, false),
            Node::Or(args) => self.logic(args, true),
            Node::If(args) => self.choice(args),
            Node::Otherwise { args, unwrap } => self.otherwise(args, *unwrap),
            Node::NotFalse(arg) => self.not_false(arg),
            Node::Call(call) => self.call(call),
            Node::List(items) => self.list(items),
            Node::Map(entries) => self.map(entries),
            Node::Struct { name, fields } => self.structure(name, fields),
            Node::Fold(fold) => self.fold(fold),
        };
        self.depth -= 1;
        out
    }

    fn name(&mut self, node: &Node) -> Outcome<'a> {
        self.charge(1)?;
        match node {
            Node::Variable(name) => self.inputs.get(name),
            Node::Lazy(name) => {
                self.charge(1)?;
                self.inputs.variable(name, self.depth)
            }
            Node::Local { slot, take: true } => std::mem::replace(&mut self.locals[*slot], Ok(Value::Null)),
            Node::Local { slot, .. } => self.locals[*slot].clone(),
            _ => Err(Error::no_overload()),
        }
    }

    /// The operand of a selection. One that is no name or field itself costs another step.
    fn operand(&mut self, operand: &Node) -> Outcome<'a> {
        let value = self.eval(operand)?;
        self.charge(u64::from(!operand.is_attribute()))?;
        Ok(value)
    }

    fn select(&mut self, operand: &Node, field: &Value<'static>, access: Access) -> Outcome<'a> {
        let operand = self.operand(operand)?;
        let found = get(operand, field, access);
        self.charge(step_cost(&found, access))?;
        found
    }

    fn index(&mut self, operand: &Node, index: &Node, access: Access) -> Outcome<'a> {
        let operand = self.operand(operand)?;
        let key = self.eval(index)?;
        // An error shows the key.
        self.weight.add(&key, Use::Write)?;
        let found = get(operand, &key, access);
        self.charge(if index.is_plain() { 0 } else { step_cost(&found, access) })?;
        found
    }

    /// `&&` for `decisive` false, `||` for true. An error on one side does not matter if the other decides.
    fn logic(&mut self, args: &[Node; 2], decisive: bool) -> Outcome<'a> {
        let mut error = None;
        for arg in args {
            match self.eval(arg) {
                Ok(Value::Bool(value)) if value == decisive => return Ok(Value::Bool(decisive)),
                Ok(Value::Bool(_)) => {}
                Ok(_) => error = error.or_else(|| Some(Error::no_overload())),
                Err(Error::Cost) => return Err(Error::Cost),
                Err(other) => error = error.or(Some(other)),
            }
        }
        error.map_or(Ok(Value::Bool(!decisive)), Err)
    }

    fn choice(&mut self, [condition, then, otherwise]: &[Node; 3]) -> Outcome<'a> {
        let chosen = match self.eval(condition)? {
            Value::Bool(true) => then,
            Value::Bool(false) => otherwise,
            _ => return Err(Error::no_overload()),
        };
        let value = self.eval(chosen);
        self.cost -= u64::from(chosen.is_plain());
        value
    }

    fn otherwise(&mut self, [optional, otherwise]: &[Node; 2], unwrap: bool) -> Outcome<'a> {
        match self.eval(optional)? {
            Value::Optional(Some(value)) if unwrap => Ok((*value).clone()),
            Value::Optional(None) => self.eval(otherwise),
            value @ Value::Optional(_) => Ok(value),
            _ => Err(Error::no_overload()),
        }
    }

    fn not_false(&mut self, arg: &Node) -> Outcome<'a> {
        let value = self.eval(arg);
        self.charge(1)?;
        match value {
            Err(Error::Cost) => Err(Error::Cost),
            other => Ok(Value::Bool(!matches!(other, Ok(Value::Bool(false))))),
        }
    }

    fn call(&mut self, call: &Call) -> Outcome<'a> {
        let mut args = Vec::with_capacity(call.args.len());
        let mut error = None;
        for arg in &call.args {
            match self.eval(arg) {
                Ok(value) => args.push(value),
                Err(Error::Cost) => return Err(Error::Cost),
                Err(other) => error = error.or(Some(other)),
            }
        }
        if let Some(error) = error {
            self.charge(1)?;
            return Err(error);
        }
        self.weight.add_texts(&args)?;
        if let Some(usage) = call.usage {
            self.weight.add_arguments(&args, usage)?;
        }
        self.charge((call.charge)(&args))?;
        if call.joins && matches!(args.first(), Some(Value::List(_) | Value::Map(_))) {
            return self.join(call, args);
        }
        if let (true, [Value::Text(_), Value::Text(pattern), ..]) = (call.takes_pattern, args.as_slice()) {
            args[1] = self.pattern(pattern)?;
        }
        let result = (call.function)(&args)?;
        self.weight.add_result(&result)?;
        Ok(result)
    }

    /// Compiles a regular expression, and charges for a large one.
    fn pattern(&mut self, text: &str) -> Outcome<'a> {
        let before = self.patterns.bytes();
        let compiled = self.patterns.compile(text).cloned().ok_or(Error::Cost)?;
        let bytes = (self.patterns.bytes() - before).saturating_sub(PATTERN_BYTES_FREE);
        self.charge((bytes / PATTERN_BYTES_PER_COST) as u64)?;
        compiled.map(Value::Pattern).map_err(|error| Error::new(format!("Illegal regex: {error}")))
    }

    /// Sums, and maps with another entry.
    fn join(&mut self, call: &Call, mut args: Vec<Value<'a>>) -> Outcome<'a> {
        match args.as_mut_slice() {
            [Value::List(_), Value::List(_)] => {
                let (Some(Value::List(more)), Some(Value::List(list))) = (args.pop(), args.pop()) else {
                    return Err(Error::no_overload());
                };
                let (list, moved) = list.joined(&more);
                self.moved(moved)?;
                Ok(Value::List(list))
            }
            [Value::Map(_), ..] => {
                let mut args = args.into_iter();
                let (Some(Value::Map(map)), Some(first)) = (args.next(), args.next()) else {
                    return Err(Error::no_overload());
                };
                let more = match (first, args.next()) {
                    (key, Some(value)) => vec![(key, value)],
                    (Value::Map(more), None) => lists::entries(&more),
                    _ => return Err(Error::no_overload()),
                };
                let (map, moved) = lists::insert(map, more)?;
                self.moved(moved)?;
                Ok(map)
            }
            args => (call.function)(args),
        }
    }

    /// An element's value; `None` if it is optional and not there.
    fn element(&mut self, node: &Node, optional: bool) -> Result<Option<Value<'a>>, Error> {
        let value = self.eval(node)?;
        self.weight.add(&value, Use::Store)?;
        match value {
            Value::Optional(value) if optional => Ok(value.map(|value| (*value).clone())),
            _ if optional => Err(Error::no_overload()),
            value => Ok(Some(value)),
        }
    }

    fn list(&mut self, items: &[(Node, bool)]) -> Outcome<'a> {
        let mut out = Vec::with_capacity(items.len());
        for (node, optional) in items {
            out.extend(self.element(node, *optional)?);
        }
        self.charge(LIST_COST)?;
        Ok(Value::from(out))
    }

    fn map(&mut self, entries: &[(Node, Node, bool)]) -> Outcome<'a> {
        let mut out = BTreeMap::new();
        for (key, value, optional) in entries {
            let key = self.eval(key)?;
            let Some(found) = Key::of(&key) else {
                return Err(Error::new(format!("unsupported key type: {}", key.type_name())));
            };
            if let Some(value) = self.element(value, *optional)? {
                out.insert(found, value);
            }
        }
        self.charge(MAP_COST)?;
        Ok(Value::Map(Map::Own(Arc::new(out))))
    }

    fn structure(&mut self, name: &Arc<str>, fields: &[(Arc<str>, Node, bool)]) -> Outcome<'a> {
        let mut out = BTreeMap::new();
        for (field, node, optional) in fields {
            if let Some(value) = self.element(node, *optional)? {
                out.insert(field.clone(), value);
            }
        }
        self.charge(STRUCT_COST)?;
        Ok(Value::Made(Arc::new(Made { name: name.clone(), fields: out })))
    }

    fn fold(&mut self, fold: &Fold) -> Outcome<'a> {
        let range = self.eval(&fold.range)?;
        let init = self.eval(&fold.init);
        let slot = self.locals.len();
        self.locals.push(init);
        if let Some(each) = &fold.each {
            let keys = match &range {
                Value::Map(map) => List::Own(Arc::new(map.keys())),
                Value::List(list) => list.clone(),
                _ => return Err(Error::no_overload()),
            };
            for index in 0..keys.len() {
                let Some(key) = keys.get(index) else { break };
                match (&range, each.two) {
                    (Value::Map(map), true) => {
                        let value = map.get(&key).ok_or_else(Error::no_overload);
                        self.locals.extend([Ok(key), value]);
                    }
                    (_, true) => self.locals.extend([Ok(Value::Int(index as i64)), Ok(key)]),
                    (_, false) => self.locals.push(Ok(key)),
                }
                let goes_on = self.eval(&each.condition)?;
                let next = matches!(goes_on, Value::Bool(true)).then(|| self.eval(&each.step));
                self.locals.truncate(slot + 1);
                match next {
                    Some(Err(Error::Cost)) => return Err(Error::Cost),
                    Some(next) => self.locals[slot] = next,
                    None => break,
                }
            }
        }
        let out = self.eval(&fold.result);
        self.locals.truncate(slot);
        out
    }
}

/// Questions cost nothing, nor does an optional part that is missing.
fn step_cost(found: &Outcome, access: Access) -> u64 {
    u64::from(access != Access::Test && !matches!(found, Ok(Value::Optional(None))))
}

/// A field or an item.
fn get<'a>(operand: Value<'a>, key: &Value<'a>, access: Access) -> Outcome<'a> {
    let (operand, access) = match operand {
        Value::Optional(Some(value)) if access == Access::Value => ((*value).clone(), Access::Optional),
        Value::Optional(Some(value)) => ((*value).clone(), access),
        Value::Optional(None) if access == Access::Test => return Ok(Value::Bool(false)),
        Value::Optional(None) => return Ok(Value::Optional(None)),
        value => (value, access),
    };
    let found = match (&operand, key) {
        (Value::Map(map), _) => map.get(key),
        (Value::Made(made), Value::Text(name)) => made.fields.get(&**name).cloned(),
        (Value::List(list), _) => {
            let index = match Key::of(key) {
                Some(Key::Int(index)) => usize::try_from(index).ok(),
                Some(Key::Uint(index)) => usize::try_from(index).ok(),
                None if matches!(key, Value::Double(_)) => {
                    return Err(Error::new(format!("unsupported index value {key} in list")));
                }
                _ => return Err(Error::new(format!("unsupported index type '{}' in list", key.type_name()))),
            };
            index.and_then(|index| list.get(index))
        }
        _ => None,
    };
    match (access, found) {
        (Access::Test, found) => Ok(Value::Bool(found.is_some())),
        (Access::Optional, found) => Ok(Value::Optional(found.map(Arc::new))),
        (Access::Value, Some(value)) => Ok(value),
        (Access::Value, None) => Err(Error::new(match (&operand, key) {
            (Value::List(_), key) => format!("index out of bounds: {key}"),
            (_, Value::Text(name)) => format!("no such key: {}", &**name),
            (_, key) => format!("no such key: {key}"),
        })),
    }
}
