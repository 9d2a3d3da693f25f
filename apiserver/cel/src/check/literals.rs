//! Faults of literals that would else be seen only when an expression is evaluated.

use super::Checked;
use crate::{
    issue::Issues,
    library::{format_text, time},
    syntax::{Entry, Expr, Id, Item, Kind},
    types::Type,
    value::Value,
};

pub(super) fn check(checked: &Checked, issues: &mut Issues) {
    let mut reports: Vec<(Id, String)> = Vec::new();
    checked.tree.root.walk(&mut |expr| {
        visit(checked, expr, &mut reports);
        false
    });
    // The arguments of `format` are of any types.
    checked.tree.root.walk(&mut |expr| {
        match &expr.kind {
            Kind::List(items) => items_are_alike(checked, items, &mut reports),
            Kind::Map(entries) => entries_are_alike(checked, entries, &mut reports),
            _ => {}
        }
        matches!(&expr.kind, Kind::Call { function, .. } if **function == *"format")
    });
    for (id, message) in reports {
        issues.add(Some(checked.tree.offsets[id as usize]), message);
    }
}

fn visit(checked: &Checked, expr: &Expr, reports: &mut Vec<(Id, String)>) {
    let Kind::Call { function, target, args } = &expr.kind else { return };
    if let (Some(Kind::Literal(Value::Text(format))), [Expr { kind: Kind::List(items), .. }]) =
        (target.as_ref().filter(|_| **function == *"format").map(|target| &target.kind), args.as_slice())
    {
        let types: Vec<&Type> = items.iter().map(|item| checked.ty(&item.value)).collect();
        if let Err((index, message)) = format_text::check(format, &types) {
            let id = index.and_then(|index| items.get(index)).map_or(expr.id, |item| item.value.id);
            reports.push((id, message));
        }
        return;
    }
    let Some(Expr { id, kind: Kind::Literal(Value::Text(text)) }) = args.first() else { return };
    let fine = match &**function {
        "duration" => time::parse_duration(text).is_some(),
        "timestamp" => time::parse_time(text).is_some(),
        "matches" => checked.patterns.get(text).is_none_or(Result::is_ok),
        _ => true,
    };
    if !fine {
        reports.push((*id, format!("invalid {function} argument")));
    }
}

fn mismatch(expected: &Type, found: &Type) -> String {
    format!("expected type '{expected}' but found '{found}'")
}

fn items_are_alike(checked: &Checked, items: &[Item], reports: &mut Vec<(Id, String)>) {
    let ty = |item: &Item| {
        let ty = checked.ty(&item.value);
        if item.optional { ty.unwrapped().0 } else { ty }.clone()
    };
    let Some(first) = items.first().map(ty) else { return };
    if let Some(other) = items.iter().find(|item| ty(item) != first) {
        reports.push((other.value.id, mismatch(&first, &ty(other))));
    }
}

fn entries_are_alike(checked: &Checked, entries: &[Entry], reports: &mut Vec<(Id, String)>) {
    let value = |entry: &Entry| {
        let ty = checked.ty(&entry.value);
        if entry.optional { ty.unwrapped().0 } else { ty }.clone()
    };
    let Some(first) = entries.first() else { return };
    for entry in entries {
        let (expected, found) = (checked.ty(&first.key), checked.ty(&entry.key));
        if expected != found {
            reports.push((entry.key.id, mismatch(expected, found)));
        }
        let (expected, found) = (value(first), value(entry));
        if expected != found {
            reports.push((entry.value.id, mismatch(&expected, &found)));
        }
    }
}
