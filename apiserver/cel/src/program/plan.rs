//! From a checked tree to the form that is evaluated: names are places, functions are found, constants are ready.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    cost::{self, Charge},
    weight::{self, Use},
};
use crate::{
    check::Checked,
    library::{self, Function, regex},
    syntax::{self, Expr, Kind, RESULT},
    value::{Key, List, Map, Value},
};

#[derive(Debug)]
pub(super) enum Node {
    Constant(Value<'static>),
    Variable(Arc<str>),
    /// `variables.name`.
    Lazy(Arc<str>),
    /// A variable of a comprehension. One that nobody reads again is taken out of its place, so that a list can grow in it.
    Local {
        slot: usize,
        take: bool,
    },
    Select {
        operand: Box<Node>,
        field: Value<'static>,
        access: Access,
    },
    Index {
        operand: Box<Node>,
        index: Box<Node>,
        access: Access,
    },
    And(Box<[Node; 2]>),
    Or(Box<[Node; 2]>),
    If(Box<[Node; 3]>),
    /// `or` and `orValue`.
    Otherwise {
        args: Box<[Node; 2]>,
        unwrap: bool,
    },
    NotFalse(Box<Node>),
    Call(Box<Call>),
    List(Vec<(Node, bool)>),
    Map(Vec<(Node, Node, bool)>),
    Struct {
        name: Arc<str>,
        fields: Vec<(Arc<str>, Node, bool)>,
    },
    Fold(Box<Fold>),
}

/// The kind of access to a field or an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Value,
    Optional,
    /// Whether it is there.
    Test,
}

pub(super) struct Call {
    pub function: Function,
    pub charge: Charge,
    /// Lists and maps are joined where they grow.
    pub joins: bool,
    /// The second argument is a regular expression.
    pub takes_pattern: bool,
    /// What the function does with the values within its arguments.
    pub usage: Option<Use>,
    pub args: Vec<Node>,
}

#[derive(Debug)]
pub(super) struct Fold {
    pub range: Node,
    pub init: Node,
    /// `None` if only a name is bound.
    pub each: Option<Each>,
    pub result: Node,
}

#[derive(Debug)]
pub(super) struct Each {
    pub condition: Node,
    pub step: Node,
    pub two: bool,
}

impl std::fmt::Debug for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.args.fmt(f)
    }
}

impl Node {
    /// True for names and chains of fields, of which a choice between them costs less.
    pub fn is_plain(&self) -> bool {
        matches!(
            self,
            Self::Variable(_) | Self::Lazy(_) | Self::Local { .. } | Self::Select { .. } | Self::Index { .. }
        )
    }

    /// True if fields can be selected without another step.
    pub fn is_attribute(&self) -> bool {
        self.is_plain() || matches!(self, Self::If(_))
    }
}

pub(super) fn plan(checked: &Checked) -> (Node, BTreeSet<String>) {
    let mut planner = Planner { checked, locals: Vec::new(), taken: None, names: BTreeSet::new() };
    let root = planner.node(&checked.tree.root);
    (root, planner.names)
}

struct Planner<'c> {
    checked: &'c Checked,
    locals: Vec<Arc<str>>,
    /// The result of the innermost comprehension, where each way through the expression reads it once.
    taken: Option<usize>,
    names: BTreeSet<String>,
}

impl Planner<'_> {
    fn boxed(&mut self, expr: &Expr) -> Box<Node> {
        Box::new(self.node(expr))
    }

    fn node(&mut self, expr: &Expr) -> Node {
        match &expr.kind {
            Kind::Literal(value) => Node::Constant(value.clone()),
            Kind::Ident(name) => match self.locals.iter().rposition(|local| local == name) {
                Some(slot) => Node::Local { slot, take: self.taken == Some(slot) },
                None => {
                    self.names.insert(name.to_string());
                    Node::Variable(name.clone())
                }
            },
            Kind::Select { operand, field, test } => {
                let is_variable = matches!(&operand.kind, Kind::Ident(name) if **name == *"variables");
                if is_variable && !self.locals.iter().any(|local| **local == *"variables") && !test {
                    return Node::Lazy(field.clone());
                }
                let access = if *test { Access::Test } else { Access::Value };
                Node::Select { operand: self.boxed(operand), field: Value::from(field.to_string()), access }
            }
            Kind::Call { function, target, args } => {
                let args = target.as_deref().into_iter().chain(args).map(|arg| self.node(arg)).collect();
                self.call(expr, function, args)
            }
            Kind::List(items) => {
                let items: Vec<_> = items.iter().map(|item| (self.node(&item.value), item.optional)).collect();
                constant_list(&items).unwrap_or(Node::List(items))
            }
            Kind::Map(entries) => {
                let entry = |entry: &syntax::Entry| (self.node(&entry.key), self.node(&entry.value), entry.optional);
                let entries: Vec<_> = entries.iter().map(entry).collect();
                constant_map(&entries).unwrap_or(Node::Map(entries))
            }
            Kind::Struct { name, fields } => {
                let field = |field: &syntax::Field| (field.name.clone(), self.node(&field.value), field.optional);
                let fields = fields.iter().map(field).collect();
                Node::Struct { name: name.trim_start_matches('.').into(), fields }
            }
            Kind::Fold(fold) => self.fold(fold),
        }
    }

    fn fold(&mut self, fold: &syntax::Fold) -> Node {
        let (range, init) = (self.node(&fold.range), self.node(&fold.init));
        let (slot, outer) = (self.locals.len(), self.taken);
        self.locals.push(fold.accu.clone());
        let binds = matches!(fold.condition.kind, Kind::Literal(Value::Bool(false)));
        let each = (!binds).then(|| {
            self.locals.push(fold.var.clone());
            self.locals.extend(fold.var2.clone());
            self.taken = None;
            let condition = self.node(&fold.condition);
            self.taken = (*fold.accu == *RESULT).then_some(slot);
            let step = self.node(&fold.step);
            self.locals.truncate(slot + 1);
            Each { condition, step, two: fold.var2.is_some() }
        });
        self.taken = None;
        let result = self.node(&fold.result);
        self.locals.truncate(slot);
        self.taken = outer;
        Node::Fold(Box::new(Fold { range, init, each, result }))
    }

    fn call(&mut self, expr: &Expr, function: &str, mut args: Vec<Node>) -> Node {
        let fixed = |args: Vec<Node>| <Box<[Node; 2]>>::try_from(args.into_boxed_slice());
        let args = match (function, args.len()) {
            ("_?_:_", 3) => {
                return <Box<[Node; 3]>>::try_from(args.into_boxed_slice()).map_or(Node::List(Vec::new()), Node::If);
            }
            ("_&&_" | "_||_" | "or" | "orValue", 2) => match (function, fixed(args)) {
                ("_&&_", Ok(args)) => return Node::And(args),
                ("_||_", Ok(args)) => return Node::Or(args),
                (_, Ok(args)) => return Node::Otherwise { args, unwrap: function == "orValue" },
                (_, Err(args)) => args.into_vec(),
            },
            ("@not_strictly_false", 1) => return Node::NotFalse(Box::new(args.remove(0))),
            ("_[_]" | "_[?_]" | "_?._", 2) => {
                let (index, operand) = (Box::new(args.remove(1)), Box::new(args.remove(0)));
                let access = if function == "_[_]" { Access::Value } else { Access::Optional };
                return match *index {
                    Node::Constant(field @ Value::Text(_)) if function == "_?._" => {
                        Node::Select { operand, field, access }
                    }
                    index => Node::Index { operand, index: Box::new(index), access },
                };
            }
            _ => args,
        };
        self.function(expr, function, args)
    }

    fn function(&mut self, expr: &Expr, name: &str, mut args: Vec<Node>) -> Node {
        let Some(function) = library::find(name) else { return Node::List(Vec::new()) };
        let overloads = self.checked.overloads.get(&expr.id).map_or(&[][..], Vec::as_slice);
        let mut charge = cost::charge(name, overloads);
        let takes_pattern = regex::FUNCTIONS.contains(&name);
        if takes_pattern
            && let Some(Node::Constant(Value::Text(pattern))) = args.get(1)
            && let Some(Ok(pattern)) = self.checked.patterns.get(pattern)
        {
            args[1] = Node::Constant(Value::Pattern(pattern.clone()));
        }
        match args.as_slice() {
            [Node::Constant(value)] if CONVERSIONS.contains(&name) => {
                if let Ok(value) = function(std::slice::from_ref(value)) {
                    return Node::Constant(value);
                }
            }
            // Constant lists are looked up as sets.
            [_, Node::Constant(Value::List(list))] if overloads == ["in_list"] => {
                if list.is_empty() {
                    return Node::Constant(Value::Bool(false));
                }
                let is_scalar = |item: Value| {
                    matches!(item, Value::Bool(_) | Value::Int(_) | Value::Uint(_) | Value::Double(_) | Value::Text(_))
                };
                if list.iter().all(is_scalar) {
                    charge = |_| 0;
                }
            }
            _ => {}
        }
        let joins = name == "_+_" || name == "cel.@mapInsert";
        Node::Call(Box::new(Call { function, charge, joins, takes_pattern, usage: weight::use_of(name), args }))
    }
}

/// Of constants these are constants.
const CONVERSIONS: [&str; 10] =
    ["bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "type", "uint"];

fn constant_list(items: &[(Node, bool)]) -> Option<Node> {
    let constant = |(node, optional): &(Node, bool)| match node {
        Node::Constant(value) if !optional => Some(value.clone()),
        _ => None,
    };
    let items = items.iter().map(constant).collect::<Option<Vec<_>>>()?;
    Some(Node::Constant(Value::List(List::Own(Arc::new(items)))))
}

fn constant_map(entries: &[(Node, Node, bool)]) -> Option<Node> {
    let constant = |entry: &(Node, Node, bool)| match entry {
        (Node::Constant(key), Node::Constant(value), false) => Some((Key::of(key)?, value.clone())),
        _ => None,
    };
    let own = entries.iter().map(constant).collect::<Option<BTreeMap<_, _>>>()?;
    Some(Node::Constant(Value::Map(Map::Own(Arc::new(own)))))
}
