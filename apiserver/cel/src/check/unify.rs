//! Unification: checks whether types fit each other, and infers type parameters from that.

use std::{cell::Cell, collections::BTreeMap, sync::Arc};

use crate::{
    constants::{NESTING_MAX, TYPE_STEPS_MAX, TYPE_STEPS_PER_NODE},
    types::Type,
};

/// The types that are inferred for type parameters so far.
pub(super) struct Unifier {
    known: BTreeMap<u32, Type>,
    /// The entry that `known` had before each change.
    log: Vec<(u32, Option<Type>)>,
    fresh: u32,
    /// `None` once the types have too many parts or levels. All answers are made up from then on.
    steps_left: Cell<Option<usize>>,
    /// The levels of types that the present walk is within.
    depth: Cell<u32>,
}

/// Parameters of declarations are letters; all others come after them.
const FRESH_MIN: u32 = 256;

impl Unifier {
    /// For an expression of so many nodes.
    pub fn new(nodes: usize) -> Self {
        let steps_left = Cell::new(Some(TYPE_STEPS_MAX + nodes * TYPE_STEPS_PER_NODE));
        Self { known: BTreeMap::new(), log: Vec::new(), fresh: 0, steps_left, depth: Cell::new(0) }
    }

    pub fn is_exhausted(&self) -> bool {
        self.steps_left.get().is_none()
    }

    /// Takes a step into the parts of a type; false if there is none left. [`Self::leave`] follows either way.
    fn enter(&self) -> bool {
        self.depth.set(self.depth.get() + 1);
        let left = self.steps_left.get().filter(|_| self.depth.get() <= NESTING_MAX);
        self.steps_left.set(left.and_then(|left| left.checked_sub(1)));
        !self.is_exhausted()
    }

    fn leave<T>(&self, result: T) -> T {
        self.depth.set(self.depth.get() - 1);
        result
    }

    /// Counts the parts of a new type, which may share them with others; false if they are too many.
    pub fn admits(&self, ty: &Type) -> bool {
        // No parameter has this number, so the search goes through all parts.
        !self.mentions(ty, u32::MAX) && !self.is_exhausted()
    }

    pub fn fresh(&mut self) -> Type {
        self.fresh += 1;
        Type::Param(FRESH_MIN + self.fresh)
    }

    /// A declaration's types with parameters of their own.
    pub fn instantiate<'a>(&mut self, types: impl Iterator<Item = &'a Type>) -> Vec<Type> {
        let mut letters = BTreeMap::new();
        types.map(|ty| self.renamed(ty, &mut letters)).collect()
    }

    fn renamed(&mut self, ty: &Type, letters: &mut BTreeMap<u32, Type>) -> Type {
        if let Type::Param(letter) = ty {
            if let Some(known) = letters.get(letter) {
                return known.clone();
            }
            let fresh = self.fresh();
            letters.insert(*letter, fresh.clone());
            return fresh;
        }
        map_parts(ty, &mut |part| self.renamed(part, letters))
    }

    fn set(&mut self, param: u32, ty: Type) {
        let old = self.known.insert(param, ty);
        self.log.push((param, old));
    }

    /// True if values of each type of `from` fit into that of `to`. If not, nothing is learned from it.
    pub fn all_assignable(&mut self, from: &[Type], to: &[Type]) -> bool {
        let mark = self.log.len();
        if from.len() == to.len() && from.iter().zip(to).all(|(from, to)| self.fits(from, to)) {
            return true;
        }
        for (param, old) in self.log.drain(mark..).rev() {
            match old {
                Some(old) => drop(self.known.insert(param, old)),
                None => drop(self.known.remove(&param)),
            }
        }
        false
    }

    pub fn assignable(&mut self, from: &Type, to: &Type) -> bool {
        self.all_assignable(std::slice::from_ref(from), std::slice::from_ref(to))
    }

    fn fits(&mut self, a: &Type, b: &Type) -> bool {
        if let Type::Param(param) = b {
            match self.learn(a, *param, b) {
                (true, _) => return true,
                (false, true) => return false,
                _ => {}
            }
        }
        if let Type::Param(param) = a {
            return self.learn(b, *param, a).0;
        }
        match (a, b) {
            _ if a.is_dyn_or_error() || b.is_dyn_or_error() => true,
            (Type::Null, other) | (other, Type::Null) => matches!(
                other,
                Type::Null | Type::Opaque(_) | Type::Optional(_) | Type::Struct(_) | Type::Duration | Type::Time
            ),
            (Type::List(a), Type::List(b)) | (Type::Optional(a), Type::Optional(b)) => self.part_fits(a, b),
            (Type::Map(a), Type::Map(b)) => self.part_fits(&a.0, &b.0) && self.part_fits(&a.1, &b.1),
            (Type::Type(_), Type::Type(_)) => true,
            _ => a == b,
        }
    }

    fn part_fits(&mut self, a: &Type, b: &Type) -> bool {
        let fits = !self.enter() || self.fits(a, b);
        self.leave(fits)
    }

    /// Whether `ty` fits the parameter, and whether something was known of that before.
    fn learn(&mut self, ty: &Type, param: u32, as_type: &Type) -> (bool, bool) {
        if ty == as_type {
            return (true, true);
        }
        if let Some(known) = self.known.get(&param).cloned() {
            if *ty == known {
                return (true, true);
            }
            if !self.part_fits(ty, &known) {
                return (false, true);
            }
            let general = if is_general(ty, &known) { ty.clone() } else { known };
            if !self.mentions(&general, param) {
                self.set(param, general);
            }
            return (true, true);
        }
        if self.mentions(ty, param) {
            return (false, false);
        }
        self.set(param, ty.clone());
        (true, false)
    }

    fn mentions(&self, ty: &Type, param: u32) -> bool {
        let within = |part: &Type| self.leave(!self.enter() || self.mentions(part, param));
        match ty {
            Type::Param(other) => *other == param || self.known.get(other).is_some_and(within),
            Type::List(part) | Type::Optional(part) | Type::Type(part) => within(part),
            Type::Map(parts) => within(&parts.0) || within(&parts.1),
            _ => false,
        }
    }

    /// The type with all that is known put in. At the end, what is not known is `dyn`.
    pub fn resolve(&self, ty: &Type, end: bool) -> Type {
        let mut within = |part: &Type| self.leave(if self.enter() { self.resolve(part, end) } else { Type::Error });
        match ty {
            Type::Param(param) => match self.known.get(param) {
                Some(known) => within(known),
                None if end => Type::Dyn,
                None => ty.clone(),
            },
            other => map_parts(other, &mut within),
        }
    }
}

fn map_parts(ty: &Type, change: &mut dyn FnMut(&Type) -> Type) -> Type {
    match ty {
        Type::List(part) => Type::list(change(part)),
        Type::Optional(part) => Type::optional(change(part)),
        Type::Type(part) => Type::Type(Arc::new(change(part))),
        Type::Map(parts) => Type::map(change(&parts.0), change(&parts.1)),
        other => other.clone(),
    }
}

/// True if `a` says no more than `b`.
pub(super) fn is_general(a: &Type, b: &Type) -> bool {
    match (a, b) {
        (Type::Dyn | Type::Param(_), _) => true,
        (_, Type::Dyn | Type::Param(_)) => false,
        (Type::List(a), Type::List(b)) | (Type::Optional(a), Type::Optional(b)) => is_general(a, b),
        (Type::Map(a), Type::Map(b)) => is_general(&a.0, &b.0) && is_general(&a.1, &b.1),
        (Type::Type(_), Type::Type(_)) => true,
        _ => a == b,
    }
}
