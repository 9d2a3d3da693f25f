//! Types of expressions: what each node is, and what each name means.

mod functions;
mod literals;
mod unify;

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    constants::{NESTING_MAX, TYPE_STEPS_MAX},
    issue::Issues,
    library::patterns::Patterns,
    syntax::{self, Expr, Fold, Id, Kind, Tree},
    types::{Struct, Type},
    value::Value,
};
pub(crate) use functions::{Overload, functions};
use unify::{Unifier, is_general};

/// The variables and functions that expressions may name.
#[derive(Clone, Debug, Default)]
pub struct Env {
    variables: BTreeMap<String, Type>,
    /// The expression makes a patch, and may construct objects for it.
    is_patch: bool,
    has_bindings: bool,
}

impl Env {
    /// Declares a variable. Its name may have dots.
    #[must_use]
    pub fn with(mut self, name: &str, ty: Type) -> Self {
        self.variables.insert(name.to_owned(), ty);
        self
    }

    /// Allows `Object{}`, `JSONPatch{}` and what goes with them.
    #[must_use]
    pub fn with_patches(mut self) -> Self {
        self.is_patch = true;
        self
    }

    /// Allows `cel.bind()`.
    #[must_use]
    pub fn with_bindings(mut self) -> Self {
        self.has_bindings = true;
        self
    }

    fn allows(&self, overload: &Overload) -> bool {
        self.is_patch || !overload.for_patches
    }
}

/// An expression with all that checking found out.
pub(crate) struct Checked {
    pub tree: Tree,
    /// By node.
    pub types: Vec<Type>,
    /// The forms of a function that a call may mean.
    pub overloads: BTreeMap<Id, Vec<&'static str>>,
    /// The regular expressions that stand in the expression.
    pub patterns: Patterns,
}

impl Checked {
    pub fn ty(&self, expr: &Expr) -> &Type {
        &self.types[expr.id as usize]
    }
}

/// Reads and checks an expression.
pub(crate) fn check(env: &Env, source: &str) -> Result<Checked, Issues> {
    let mut tree = syntax::parse(source, env.has_bindings)?;
    let mut checker = Checker {
        env,
        offsets: &tree.offsets,
        issues: Issues::new(source),
        types: vec![Type::Error; tree.offsets.len()],
        overloads: BTreeMap::new(),
        unifier: Unifier::new(tree.offsets.len()),
        locals: Vec::new(),
    };
    checker.check(&mut tree.root);
    let Checker { mut issues, mut types, overloads, unifier, .. } = checker;
    for ty in &mut types {
        *ty = unifier.resolve(ty, true);
    }
    if unifier.is_exhausted() {
        // The other issues may come from types that were made up.
        issues = Issues::new(source);
        let bound = format!("more than {TYPE_STEPS_MAX} parts or {NESTING_MAX} levels");
        issues.add(None, format!("the types of the expression are too large: {bound}"));
    }
    let patterns = Patterns::of_literals(&tree.root);
    let checked = Checked { tree, types, overloads, patterns };
    if issues.is_empty() {
        literals::check(&checked, &mut issues);
    }
    if issues.is_empty() { Ok(checked) } else { Err(issues) }
}

struct Checker<'a> {
    env: &'a Env,
    offsets: &'a [u32],
    issues: Issues,
    types: Vec<Type>,
    overloads: BTreeMap<Id, Vec<&'static str>>,
    unifier: Unifier,
    /// The variables of comprehensions, the innermost last.
    locals: Vec<(Arc<str>, Type)>,
}

impl Checker<'_> {
    fn report(&mut self, id: Id, message: String) {
        self.issues.add(Some(self.offsets[id as usize]), message);
    }

    fn undeclared(&mut self, id: Id, name: &str) -> Type {
        self.report(id, format!("undeclared reference to '{name}' (in container '')"));
        Type::Error
    }

    fn mismatch(&mut self, id: Id, expected: &Type, found: &Type) {
        let (expected, found) = (self.unifier.resolve(expected, false), self.unifier.resolve(found, false));
        self.report(id, format!("expected type '{expected}' but found '{found}'"));
    }

    fn check(&mut self, expr: &mut Expr) -> Type {
        let ty = Some(self.kind(expr)).filter(|ty| self.unifier.admits(ty)).unwrap_or(Type::Error);
        self.types[expr.id as usize] = ty.clone();
        ty
    }

    fn kind(&mut self, expr: &mut Expr) -> Type {
        let id = expr.id;
        match &mut expr.kind {
            Kind::Literal(value) => value.literal_type(),
            Kind::Ident(name) => {
                let name = name.clone();
                match self.resolve(name.trim_start_matches('.'), name.starts_with('.')) {
                    Some((kind, ty)) => {
                        expr.kind = kind;
                        ty
                    }
                    None => self.undeclared(id, &name),
                }
            }
            Kind::Select { .. } => self.select(expr),
            Kind::Call { .. } => self.call(expr),
            Kind::List(items) => {
                let mut joined = None;
                for item in items {
                    let mut ty = self.check(&mut item.value);
                    if item.optional {
                        ty = self.unwrapped(item.value.id, &ty);
                    }
                    joined = Some(self.join(joined, ty));
                }
                Type::list(joined.unwrap_or_else(|| self.unifier.fresh()))
            }
            Kind::Map(entries) => {
                let (mut keys, mut values) = (None, None);
                for entry in entries {
                    let key = self.check(&mut entry.key);
                    keys = Some(self.join(keys, key));
                    let mut value = self.check(&mut entry.value);
                    if entry.optional {
                        value = self.unwrapped(entry.value.id, &value);
                    }
                    values = Some(self.join(values, value));
                }
                let keys = keys.unwrap_or_else(|| self.unifier.fresh());
                Type::map(keys, values.unwrap_or_else(|| self.unifier.fresh()))
            }
            Kind::Struct { .. } => self.structure(expr),
            Kind::Fold(fold) => self.fold(fold),
        }
    }

    /// The variable or type that a name stands for. With `global`, local variables are skipped.
    fn resolve(&self, name: &str, global: bool) -> Option<(Kind, Type)> {
        let local = self.locals.iter().rev().find(|(local, _)| **local == *name).filter(|_| !global);
        let variable = local.map(|(_, ty)| ty).or_else(|| self.env.variables.get(name));
        if let Some(ty) = variable {
            return Some((Kind::Ident(name.into()), ty.clone()));
        }
        let ty = match name {
            "bool" => Type::Bool,
            "bytes" => Type::Bytes,
            "double" => Type::Double,
            "google.protobuf.Duration" => Type::Duration,
            "google.protobuf.Timestamp" => Type::Time,
            "int" => Type::Int,
            "list" => Type::list(Type::Dyn),
            "map" => Type::map(Type::Dyn, Type::Dyn),
            "null_type" => Type::Null,
            "string" => Type::Text,
            "type" => Type::Type(Type::Dyn.into()),
            "uint" => Type::Uint,
            "optional_type" => Type::optional(Type::Dyn),
            "net.IP" => Type::Opaque("net.IP"),
            "net.CIDR" => Type::Opaque("net.CIDR"),
            _ => return None,
        };
        Some((Kind::Literal(Value::Type(name.into())), Type::Type(ty.into())))
    }

    fn select(&mut self, expr: &mut Expr) -> Type {
        if let Some(name) = expr.qualified_name() {
            let first = name.split('.').next().unwrap_or_default();
            let is_local = self.locals.iter().any(|(local, _)| **local == *first);
            if let Some((kind, ty)) = self.resolve(name.trim_start_matches('.'), true).filter(|_| !is_local) {
                expr.kind = kind;
                return ty;
            }
        }
        let id = expr.id;
        let Kind::Select { operand, field, test } = &mut expr.kind else { return Type::Error };
        let operand = self.check(operand);
        let found = self.field(id, &operand, field, false);
        if *test { Type::Bool } else { found }
    }

    /// The type of a field. It is optional if the operand is.
    fn field(&mut self, id: Id, operand: &Type, name: &str, optional: bool) -> Type {
        let operand = self.unifier.resolve(operand, false);
        let (of, is_optional) = operand.unwrapped();
        let found = match of {
            Type::Map(parts) => parts.1.clone(),
            Type::Struct(ty) => ty.field(name).unwrap_or_else(|| {
                self.report(id, format!("undefined field '{name}'"));
                Type::Error
            }),
            Type::Param(_) => {
                self.unifier.assignable(&Type::Dyn, of);
                Type::Dyn
            }
            Type::Dyn | Type::Error => Type::Dyn,
            other => {
                self.report(id, format!("type '{other}' does not support field selection"));
                Type::Dyn
            }
        };
        if is_optional || optional { Type::optional(found) } else { found }
    }

    fn call(&mut self, expr: &mut Expr) -> Type {
        let id = expr.id;
        let Kind::Call { function, target, args } = &mut expr.kind else { return Type::Error };
        if **function == *"_?._" {
            let operand = self.check(&mut args[0]);
            self.check(&mut args[1]);
            let Kind::Literal(Value::Text(name)) = &args[1].kind else { return Type::Error };
            self.overloads.insert(id, vec!["select_optional_field"]);
            return self.field(id, &operand, name, true);
        }
        let mut types: Vec<Type> = args.iter_mut().map(|arg| self.check(arg)).collect();
        let ids: Vec<Id> = args.iter().map(|arg| arg.id).collect();
        let qualified = target.as_ref().and_then(|target| target.qualified_name());
        let qualified = qualified.map(|prefix| format!("{prefix}.{function}"));
        if let Some(name) = qualified.filter(|name| self.overloads_of(name.trim_start_matches('.')).next().is_some()) {
            (*function, *target) = (name.into(), None);
        }
        if let Some(target) = target {
            types.insert(0, self.check(target));
        }
        let name = function.trim_start_matches('.').to_owned();
        if self.overloads_of(&name).next().is_none() {
            return self.undeclared(id, function);
        }
        *function = name.as_str().into();
        let member = target.is_some();
        if name == "_&&_" || name == "_||_" {
            for (arg_id, ty) in ids.into_iter().zip(&types) {
                if !self.unifier.assignable(ty, &Type::Bool) {
                    self.mismatch(arg_id, &Type::Bool, ty);
                }
            }
            return Type::Bool;
        }
        self.choose(id, &name, member, &types)
    }

    fn overloads_of(&self, name: &str) -> impl Iterator<Item = &'static Overload> + use<'_> {
        functions().get(name).into_iter().flatten().filter(|overload| self.env.allows(overload))
    }

    /// All forms of a function that the arguments fit. If their results differ, the result is known later.
    fn choose(&mut self, id: Id, name: &str, member: bool, types: &[Type]) -> Type {
        let mut result: Option<Type> = None;
        let mut chosen = Vec::new();
        let candidates: Vec<&Overload> = self.overloads_of(name).filter(|overload| overload.member == member).collect();
        for overload in candidates {
            let mut declared = self.unifier.instantiate(std::iter::once(&overload.result).chain(&overload.args));
            let of = declared.remove(0);
            if !self.unifier.all_assignable(types, &declared) {
                continue;
            }
            chosen.push(overload.id);
            let of = self.unifier.resolve(&of, false);
            result = Some(match result {
                Some(known) if !known.is_dyn() && known != of => Type::Dyn,
                Some(known) => known,
                None => of,
            });
        }
        let Some(result) = result else {
            let mut shown: Vec<String> = types.iter().map(|ty| self.unifier.resolve(ty, true).to_string()).collect();
            let target = if member { format!("{}.", shown.remove(0)) } else { String::new() };
            let args = shown.join(", ");
            self.report(id, format!("found no matching overload for '{name}' applied to '{target}({args})'"));
            return Type::Error;
        };
        self.overloads.insert(id, chosen);
        result
    }

    /// The type within an optional element.
    fn unwrapped(&mut self, id: Id, ty: &Type) -> Type {
        let (inner, is_optional) = ty.unwrapped();
        if !is_optional && !inner.is_dyn() {
            self.mismatch(id, &Type::optional(inner.clone()), ty);
        }
        inner.clone()
    }

    fn join(&mut self, known: Option<Type>, next: Type) -> Type {
        let Some(known) = known else { return next };
        if !self.unifier.assignable(&known, &next) {
            return Type::Dyn;
        }
        if is_general(&known, &next) { known } else { next }
    }

    fn structure(&mut self, expr: &mut Expr) -> Type {
        let Kind::Struct { name, fields } = &mut expr.kind else { return Type::Error };
        let name = name.trim_start_matches('.').to_owned();
        let is_object = name == "Object" || name.starts_with("Object.");
        let ty = match name.as_str() {
            _ if !self.env.is_patch => return self.undeclared(expr.id, &name),
            "JSONPatch" => {
                let texts = ["op", "path", "from"].map(|field| (field.to_owned(), Type::Text));
                Struct::new("JSONPatch", texts.into_iter().chain([("value".to_owned(), Type::Dyn)]).collect())
            }
            _ if is_object => Struct::open(name),
            _ => return self.undeclared(expr.id, &name),
        };
        for field in fields {
            let found = self.check(&mut field.value);
            let found = if field.optional { self.unwrapped(field.value.id, &found) } else { found };
            match ty.field(&field.name) {
                None => self.report(field.id, format!("undefined field '{}'", field.name)),
                Some(expected) if !self.unifier.assignable(&expected, &found) => {
                    let name = &field.name;
                    let message =
                        format!("expected type of field '{name}' is '{expected}' but provided type is '{found}'");
                    self.report(field.id, message);
                }
                Some(_) => {}
            }
        }
        Type::Struct(ty)
    }

    fn fold(&mut self, fold: &mut Fold) -> Type {
        let range = self.check(&mut fold.range);
        let accu = self.check(&mut fold.init);
        let range = self.unifier.resolve(&range, false);
        let (first, second) = match &range {
            Type::List(item) if fold.var2.is_some() => (Type::Int, (**item).clone()),
            Type::List(item) => ((**item).clone(), Type::Error),
            Type::Map(parts) => (parts.0.clone(), parts.1.clone()),
            Type::Dyn | Type::Error | Type::Param(_) => {
                self.unifier.assignable(&Type::Dyn, &range);
                (Type::Dyn, Type::Dyn)
            }
            other => {
                let must = "cannot be range of a comprehension (must be list, map, or dynamic)";
                self.report(fold.range.id, format!("expression of type '{other}' {must}"));
                (Type::Error, Type::Error)
            }
        };
        let outside = self.locals.len();
        self.locals.push((fold.accu.clone(), accu.clone()));
        self.locals.push((fold.var.clone(), first));
        self.locals.extend(fold.var2.clone().map(|name| (name, second)));
        for (part, expected) in [(&mut fold.condition, &Type::Bool), (&mut fold.step, &accu)] {
            let found = self.check(part);
            if !self.unifier.assignable(expected, &found) {
                self.mismatch(part.id, expected, &found);
            }
        }
        self.locals.truncate(outside + 1);
        let result = self.check(&mut fold.result);
        self.locals.truncate(outside);
        self.unifier.resolve(&result, false)
    }
}
