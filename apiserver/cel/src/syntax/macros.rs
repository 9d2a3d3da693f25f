//! Calls that stand for loops and bindings.

use std::sync::Arc;

use super::{Expr, Fold, Item, Kind, RESULT, lexer::Fault, parser::Parser};
use crate::value::Value;

/// Makes nodes that all stand where the macro is called.
struct Maker<'a, 'b> {
    parser: &'a mut Parser<'b>,
    offset: u32,
}

impl Maker<'_, '_> {
    fn node(&mut self, kind: Kind) -> Expr {
        self.parser.node(self.offset, kind)
    }

    fn literal(&mut self, value: Value<'static>) -> Expr {
        self.node(Kind::Literal(value))
    }

    fn ident(&mut self, name: &Arc<str>) -> Expr {
        self.node(Kind::Ident(name.clone()))
    }

    fn result(&mut self) -> Expr {
        self.ident(&RESULT.into())
    }

    fn call(&mut self, function: &str, args: Vec<Expr>) -> Expr {
        self.parser.call(self.offset, function, args)
    }

    fn member_call(&mut self, function: &str, target: Expr, args: Vec<Expr>) -> Expr {
        self.node(Kind::Call { function: function.into(), target: Some(Box::new(target)), args })
    }

    fn list(&mut self, items: Vec<Expr>) -> Expr {
        let items = items.into_iter().map(|value| Item { value, optional: false }).collect();
        self.node(Kind::List(items))
    }

    /// `value` under the name `var` within `result`.
    fn bind(&mut self, var: Arc<str>, value: Expr, result: Expr) -> Expr {
        let (range, condition, step) = (self.list(Vec::new()), self.literal(Value::Bool(false)), self.ident(&var));
        let fold = Fold { range, var: "#unused".into(), var2: None, accu: var, init: value, condition, step, result };
        self.node(Kind::Fold(Box::new(fold)))
    }

    fn fold(&mut self, range: Expr, vars: Vars, init: Expr, condition: Expr, step: Expr) -> Expr {
        let result = self.result();
        self.fold_into(range, vars, init, condition, step, result)
    }

    fn fold_into(&mut self, range: Expr, vars: Vars, init: Expr, condition: Expr, step: Expr, result: Expr) -> Expr {
        let (var, var2) = vars;
        self.node(Kind::Fold(Box::new(Fold { range, var, var2, accu: RESULT.into(), init, condition, step, result })))
    }

    /// `step`, or what there is already where the filter does not hold.
    fn filtered(&mut self, filter: Option<Expr>, step: Expr) -> Expr {
        let Some(filter) = filter else { return step };
        let result = self.result();
        self.call("_?_:_", vec![filter, step, result])
    }
}

type Vars = (Arc<str>, Option<Arc<str>>);

/// A call without a target: `has`, or a function.
pub(super) fn call(parser: &mut Parser, offset: u32, function: &str, mut args: Vec<Expr>) -> Result<Expr, Fault> {
    if function != "has" || args.len() != 1 {
        return Ok(parser.call(offset, function, args));
    }
    match args.remove(0) {
        Expr { kind: Kind::Select { operand, field, test: false }, .. } => {
            Ok(parser.node(offset, Kind::Select { operand, field, test: true }))
        }
        other => Err((Some(parser.offset(&other)), "invalid argument to has() macro".into())),
    }
}

/// A call on a target: a macro, or a function.
pub(super) fn member_call(
    parser: &mut Parser,
    offset: u32,
    function: &str,
    target: Expr,
    args: Vec<Expr>,
) -> Result<Expr, Fault> {
    let mut make = Maker { parser, offset };
    match (function, args.len()) {
        ("all" | "exists" | "exists_one", 2) | ("all" | "exists" | "exists_one" | "existsOne", 3) => {
            let (vars, mut rest) = variables(&make, args, function, "argument must be a simple name")?;
            Ok(quantifier(&mut make, function, target, vars, rest.remove(0)))
        }
        ("map", 2 | 3) | ("filter", 2) => {
            let name = args[0].clone();
            let (vars, mut rest) = variables(&make, args, "", "argument is not an identifier")?;
            let (filter, item) = match rest.len() {
                1 if function == "map" => (None, rest.remove(0)),
                1 => (Some(rest.remove(0)), name),
                _ => (Some(rest.remove(0)), rest.remove(0)),
            };
            Ok(collect(&mut make, target, vars, filter, item))
        }
        ("transformList" | "transformMap" | "transformMapEntry", 3 | 4) => {
            let (vars, mut rest) = variables(&make, args, "two", "argument must be a simple name")?;
            let filter = (rest.len() == 2).then(|| rest.remove(0));
            let item = rest.remove(0);
            if function == "transformList" {
                return Ok(collect(&mut make, target, vars, filter, item));
            }
            let mut args = vec![make.result(), item];
            if function == "transformMap" {
                let key = make.ident(&vars.0);
                args.insert(1, key);
            }
            let step = make.call("cel.@mapInsert", args);
            let step = make.filtered(filter, step);
            let (init, condition) = (make.node(Kind::Map(Vec::new())), make.literal(Value::Bool(true)));
            Ok(make.fold(target, vars, init, condition, step))
        }
        ("bind", 3) if make.parser.binds && matches!(&target.kind, Kind::Ident(name) if **name == *"cel") => {
            let (name_offset, mut args) = (make.parser.offset(&args[0]), args);
            let (result, value) = (args.remove(2), args.remove(1));
            match args.remove(0).kind {
                Kind::Ident(name) => Ok(make.bind(name, value, result)),
                _ => Err((Some(name_offset), "cel.bind() variable names must be simple identifiers".into())),
            }
        }
        ("optMap" | "optFlatMap", 2) => optional(&mut make, function, target, args),
        ("sortBy", 2) => {
            let input: Arc<str> = "@__sortBy_input__".into();
            let (vars, mut rest) = variables(&make, args, "", "argument is not an identifier")?;
            let range = make.ident(&input);
            let keys = collect(&mut make, range, vars, None, rest.remove(0));
            let list = make.ident(&input);
            let sorted = make.member_call("@sortByAssociatedKeys", list, vec![keys]);
            Ok(make.bind(input, target, sorted))
        }
        _ => Ok(make.member_call(function, target, args)),
    }
}

/// The names of a macro's variables, and its other arguments. There are two variables if there are three arguments, or if
/// `function` always has them.
fn variables(make: &Maker, mut args: Vec<Expr>, function: &str, not_a_name: &str) -> Result<(Vars, Vec<Expr>), Fault> {
    let two = function == "two" || !function.is_empty() && args.len() == 3;
    let rest = args.split_off(if two { 2 } else { 1 });
    let mut names: Vec<Arc<str>> = Vec::new();
    for arg in &args {
        let name_offset = Some(make.parser.offset(arg));
        match &arg.kind {
            Kind::Ident(name) if **name == *"__result__" => {
                return Err((name_offset, "iteration variable overwrites accumulator variable".into()));
            }
            Kind::Ident(name) if names.contains(name) => {
                return Err((name_offset, format!("duplicate variable name: {name}")));
            }
            Kind::Ident(name) => names.push(name.clone()),
            _ => return Err((name_offset, not_a_name.into())),
        }
    }
    let second = if two { names.pop() } else { None };
    Ok(((names.remove(0), second), rest))
}

fn quantifier(make: &mut Maker, function: &str, target: Expr, vars: Vars, predicate: Expr) -> Expr {
    match function {
        "all" => {
            let init = make.literal(Value::Bool(true));
            let result = make.result();
            let condition = make.call("@not_strictly_false", vec![result]);
            let result = make.result();
            let step = make.call("_&&_", vec![result, predicate]);
            make.fold(target, vars, init, condition, step)
        }
        "exists" => {
            let init = make.literal(Value::Bool(false));
            let result = make.result();
            let not = make.call("!_", vec![result]);
            let condition = make.call("@not_strictly_false", vec![not]);
            let result = make.result();
            let step = make.call("_||_", vec![result, predicate]);
            make.fold(target, vars, init, condition, step)
        }
        _ => {
            let (init, condition) = (make.literal(Value::Int(0)), make.literal(Value::Bool(true)));
            let (result, one) = (make.result(), make.literal(Value::Int(1)));
            let more = make.call("_+_", vec![result, one]);
            let step = make.filtered(Some(predicate), more);
            let (result, one) = (make.result(), make.literal(Value::Int(1)));
            let result = make.call("_==_", vec![result, one]);
            make.fold_into(target, vars, init, condition, step, result)
        }
    }
}

/// A list of what `item` is for each element.
fn collect(make: &mut Maker, target: Expr, vars: Vars, filter: Option<Expr>, item: Expr) -> Expr {
    let (init, condition) = (make.list(Vec::new()), make.literal(Value::Bool(true)));
    let (result, item) = (make.result(), make.list(vec![item]));
    let step = make.call("_+_", vec![result, item]);
    let step = make.filtered(filter, step);
    make.fold(target, vars, init, condition, step)
}

fn optional(make: &mut Maker, function: &str, target: Expr, mut args: Vec<Expr>) -> Result<Expr, Fault> {
    let mapped = args.remove(1);
    let Kind::Ident(name) = &args[0].kind else {
        let message = format!("{function}() variable name must be a simple identifier");
        return Err((Some(make.parser.offset(&args[0])), message));
    };
    // The target is evaluated once, whatever is chained.
    let input: Arc<str> = "@optional".into();
    let whole = make.ident(&input);
    let value = make.member_call("value", whole, Vec::new());
    let mut mapped = make.bind(name.clone(), value, mapped);
    if function == "optMap" {
        mapped = make.call("optional.of", vec![mapped]);
    }
    let (whole, none) = (make.ident(&input), make.call("optional.none", Vec::new()));
    let has_value = make.member_call("hasValue", whole, Vec::new());
    let chosen = make.call("_?_:_", vec![has_value, mapped, none]);
    Ok(make.bind(input, target, chosen))
}
