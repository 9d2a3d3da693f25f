//! Defaults, strategies, rules and columns of every kind beside the answers of Kubernetes' own code, which
//! the Go program in the folder `upstream` wrote into files.

use std::{
    collections::BTreeSet,
    fmt::Write as _,
    path::{Path, PathBuf},
};

use keelstone_machinery::{meta, schema};
use keelstone_registry::{Resource, WriteContext, strategy};
use keelstone_resources::all;
use serde_json::{Map, Value, json};

const UPSTREAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/upstream");
/// The uid and creation time that the server gives every object; the Go program that wrote the answers uses the same.
const UID: &str = "11111111-2222-3333-4444-555555555555";
const CREATED: &str = "2010-01-01T00:00:00Z";
const ADDED_HOSTS: &str = "keelstone.io/hosts-added";
/// The time of a request in the answers.
const NOW_UNIX_S: i64 = 1_797_724_800;

/// An object as it was sent and is stored, to which the next lines of the file make changes.
struct Base {
    created: Value,
    stored: Value,
    row: Vec<Value>,
}

/// The outcome of a request: the object, or reason and field of each cause.
type Outcome = Result<Value, Vec<String>>;

fn context(way: &str) -> WriteContext {
    let subresource = if way == "update" { "" } else { way };
    let user = json!({"username": "ann", "uid": "7", "groups": ["system:authenticated"]});
    WriteContext { now_unix_s: NOW_UNIX_S, user, subresource: subresource.to_owned() }
}

fn refusal(causes: &keelstone_machinery::field::Causes) -> Vec<String> {
    let mut list: Vec<String> = causes.list().iter().map(|c| format!("{} {}", c.reason, c.field)).collect();
    list.sort();
    list.dedup();
    list
}

/// The object as a request's body is read.
fn read(resource: &dyn Resource, object: &mut Value) -> Result<(), Vec<String>> {
    schema::prune(&resource.info().gvk(), object).map_err(|_| vec!["400".to_owned()])?;
    resource.default(object);
    Ok(())
}

fn create(resource: &dyn Resource, mut object: Value) -> Outcome {
    read(resource, &mut object)?;
    meta::set_uid(&mut object, UID);
    meta::set_creation_timestamp(&mut object, CREATED);
    strategy::prepare_new(resource, &context(""), &mut object);
    let mut causes = strategy::check_new(resource, &object);
    resource.validate_writer(&context(""), &object, None, &mut causes);
    if !causes.is_empty() {
        return Err(refusal(&causes));
    }
    meta::set_resource_version(&mut object, "1");
    resource.restore(&mut object);
    Ok(object)
}

fn update(resource: &dyn Resource, way: &str, mut object: Value, old: &Value) -> Outcome {
    read(resource, &mut object)?;
    let context = context(way);
    strategy::prepare_change(resource, &context, &mut object, old);
    let causes = strategy::check_change(resource, &context, &object, old);
    if !causes.is_empty() {
        return Err(refusal(&causes));
    }
    // Keelstone's own, on Ingresses.
    if meta::annotation(&object, ADDED_HOSTS).is_some() {
        meta::set_annotation(&mut object, ADDED_HOSTS, None);
    }
    resource.restore(&mut object);
    Ok(object)
}

/// Puts a value to a place whose parent exists; null removes what is there.
fn put(object: &mut Value, pointer: &str, value: &Value) {
    let Some((parent, key)) = pointer.rsplit_once('/') else { return };
    let key = key.replace("~1", "/").replace("~0", "~");
    match object.pointer_mut(parent) {
        Some(Value::Object(map)) if value.is_null() => drop(map.remove(&key)),
        Some(Value::Object(map)) => drop(map.insert(key, value.clone())),
        Some(Value::Array(list)) => {
            let Some(index) = key.parse::<usize>().ok().filter(|index| *index < list.len()) else { return };
            if value.is_null() {
                list.remove(index);
            } else {
                list[index] = value.clone();
            }
        }
        _ => {}
    }
}

fn with(object: &Value, changes: &Value) -> Value {
    let mut object = object.clone();
    for (pointer, value) in changes.as_object().into_iter().flatten() {
        put(&mut object, pointer, value);
    }
    object
}

/// Writes out the long values of a case, as `long.go` describes them. `number` is that of the item that the value is part of.
fn expand(value: &Value, number: &str) -> Value {
    let numbers = || (0..value["times"].as_u64().unwrap_or(0)).map(|number| number.to_string());
    match value {
        Value::String(text) => expand_text(text, number).into(),
        Value::Array(list) => list.iter().map(|item| expand(item, number)).collect(),
        Value::Object(map) if !map.contains_key("times") => expand_entries(value, number).into_iter().collect(),
        Value::Object(map) if map.contains_key("item") => numbers().map(|n| expand(&value["item"], &n)).collect(),
        Value::Object(_) => numbers().flat_map(|number| expand_entries(&value["entry"], &number)).collect(),
        _ => value.clone(),
    }
}

fn expand_entries(map: &Value, number: &str) -> Vec<(String, Value)> {
    let entries = map.as_object().into_iter().flatten();
    entries.map(|(key, value)| (expand_text(key, number), expand(value, number))).collect()
}

fn expand_text(text: &str, number: &str) -> String {
    let repeated = |piece: &str| {
        let (short, rest) = piece.split_once('>')?;
        let (part, count) = short.split_once('*')?;
        Some(part.repeat(count.parse().ok()?) + rest)
    };
    let text = text.replace('#', number);
    let mut pieces = text.split('<');
    let start = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(start, |done, piece| done + &repeated(piece).unwrap_or_else(|| format!("<{piece}")))
}

/// The value without what the API does not tell from an absent one.
fn lean(value: &Value) -> Option<Value> {
    match value {
        Value::Null | Value::Bool(false) => None,
        Value::Bool(true) => Some(value.clone()),
        Value::String(text) => (!text.is_empty()).then(|| value.clone()),
        Value::Number(number) => (number.as_f64() != Some(0.0)).then(|| value.clone()),
        Value::Array(list) => {
            let list: Vec<Value> = list.iter().map(|item| lean(item).unwrap_or_default()).collect();
            (!list.is_empty()).then(|| list.into())
        }
        Value::Object(map) => {
            let map: Map<String, Value> = map.iter().filter_map(|(k, v)| Some((k.clone(), lean(v)?))).collect();
            (!map.is_empty()).then(|| map.into())
        }
    }
}

/// One difference: what is wrong in general, which is the same for many cases, and how it shows in this one.
type Difference = (String, String);

/// A path without the numbers and keys on the way: `spec.containers[].ports`.
fn general(path: &str) -> String {
    let mut out = String::new();
    let mut depth = 0_u32;
    for c in path.chars() {
        depth = depth.saturating_sub(u32::from(c == ']'));
        if depth == 0 {
            out.push(c);
        }
        depth += u32::from(c == '[');
    }
    out
}

/// The places in which two objects differ, with both values.
fn differing(ours: &Value, theirs: &Value, at: &str, out: &mut Vec<Difference>) {
    match (ours, theirs) {
        (Value::Object(a), Value::Object(b)) => {
            let keys: BTreeSet<&String> = a.keys().chain(b.keys()).collect();
            for key in keys {
                let (a, b) = (a.get(key).unwrap_or(&Value::Null), b.get(key).unwrap_or(&Value::Null));
                differing(a, b, &format!("{at}.{key}"), out);
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            for (a, b) in a.iter().zip(b) {
                differing(a, b, &format!("{at}[]"), out);
            }
        }
        _ if ours != theirs => out.push((format!("{at} has another value"), format!("{ours}, upstream {theirs}"))),
        _ => {}
    }
}

fn compare_objects(ours: &Value, theirs: &Value) -> Vec<Difference> {
    let (ours, theirs) = (lean(ours).unwrap_or_default(), lean(theirs).unwrap_or_default());
    let mut out = Vec::new();
    differing(&ours, &theirs, "", &mut out);
    out
}

fn compare(ours: &Outcome, theirs: &Outcome) -> Vec<Difference> {
    if let (Ok(ours), Ok(theirs)) = (ours, theirs) {
        return compare_objects(ours, theirs);
    }
    let causes = |outcome: &Outcome| -> BTreeSet<String> {
        outcome.as_ref().err().into_iter().flatten().map(|cause| general(cause)).collect()
    };
    let both = format!("{:?}, upstream {:?}", ours.as_ref().err(), theirs.as_ref().err());
    let (ours, theirs) = (causes(ours), causes(theirs));
    let lacking = theirs.difference(&ours).map(|cause| format!("lacks {cause}"));
    let added = ours.difference(&theirs).map(|cause| format!("adds {cause}"));
    lacking.chain(added).map(|what| (what, both.clone())).collect()
}

fn compare_rows(resource: &dyn Resource, object: &Value, theirs: &[Value]) -> Vec<Difference> {
    let ours = resource.row(object, NOW_UNIX_S);
    let columns = resource.columns().iter().zip(ours.iter().zip(theirs));
    let wrong = columns.filter(|(_, (a, b))| a != b);
    wrong.map(|(c, (a, b))| (format!("column {}", c.name), format!("{a}, upstream {b}"))).collect()
}

/// Compares the answer that a line of the file gives for a changed object with our answer.
fn compare_change(resource: &dyn Resource, base: &Base, line: &Value) -> Vec<Difference> {
    let way = line["by"].as_str().unwrap_or("");
    let old = if way.is_empty() { &base.created } else { &base.stored };
    let sent = with(old, &expand(&line["set"], "#"));
    let ours = if way.is_empty() { create(resource, sent.clone()) } else { update(resource, way, sent.clone(), old) };
    let theirs = match line["refused"].as_array() {
        Some(causes) => Err(causes.iter().filter_map(|c| Some(c.as_str()?.to_owned())).collect()),
        // Of a long object the answers say no more than that it is accepted.
        None if line["accepted"] == true && ours.is_ok() => return Vec::new(),
        None => Ok(with(&sent, &line["made"])),
    };
    let mut out = compare(&ours, &theirs);
    if let Ok(mut theirs) = theirs {
        // The answers leave out changes between empty values, and both servers print an object as they read it from their store.
        resource.restore(&mut theirs);
        let mut row = base.row.clone();
        for (index, cell) in line["cells"].as_object().into_iter().flatten() {
            row[index.parse::<usize>().expect("the number of a cell")] = cell.clone();
        }
        out.extend(compare_rows(resource, &theirs, &row));
    }
    out
}

/// Compares the first line of an object with our answers: the stored object, and how it is shown.
fn compare_base(resource: &dyn Resource, line: &Value) -> (Base, Vec<Difference>) {
    let row = line["row"].as_array().cloned().unwrap_or_default();
    let base = Base { created: line["created"].clone(), stored: line["stored"].clone(), row };
    let mut out = compare(&create(resource, line["sent"].clone()), &Ok(base.created.clone()));
    out.extend(compare_rows(resource, &base.stored, &base.row));
    if let Some(theirs) = line["columns"].as_array() {
        let ours: Vec<Value> =
            resource.columns().iter().map(|c| json!([c.name, c.kind, c.format, c.priority])).collect();
        if &ours != theirs {
            out.push(("columns".to_owned(), format!("{}, upstream {}", json!(ours), json!(theirs))));
        }
    }
    (base, out)
}

fn file_name(resource: &dyn Resource) -> String {
    let info = resource.info();
    format!("{}.{}.{}", info.plural, info.version, info.group).trim_end_matches('.').to_owned()
}

/// The differences of one kind, each with the case that shows it.
fn differences(resource: &dyn Resource) -> Vec<(Difference, String)> {
    let name = file_name(resource);
    let folder =
        std::env::var_os("UPSTREAM_ANSWERS").map_or_else(|| Path::new(UPSTREAM).join("answers"), PathBuf::from);
    let path = folder.join(format!("{name}.jsonl"));
    #[allow(clippy::disallowed_methods, reason = "tests read their own cases")]
    let text = std::fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("no answers for {name} ({error}): add one to the folder upstream/objects"));
    let (mut base, mut out) = (None::<Base>, Vec::new());
    for line in text.lines() {
        let line: Value = serde_json::from_str(line).expect("a line of JSON");
        let (case, found) = match (&mut base, line.get("sent")) {
            // The next updates find the object in another state.
            (Some(base), None) if line.get("stored").is_some() => {
                base.stored = line["stored"].clone();
                base.row = line["row"].as_array().cloned().unwrap_or_default();
                continue;
            }
            (Some(base), None) => {
                let case =
                    format!("{}{}", line["by"].as_str().map_or(String::new(), |by| format!("{by} ")), line["set"]);
                (case, compare_change(resource, base, &line))
            }
            (_, Some(sent)) => {
                let (new, found) = compare_base(resource, &line);
                base = Some(new);
                (format!("object {}", meta::name(sent)), found)
            }
            (None, None) => panic!("{name} begins without an object"),
        };
        out.extend(found.into_iter().map(|difference| (difference, case.clone())));
    }
    out
}

fn known() -> PathBuf {
    Path::new(UPSTREAM).join("known.txt")
}

/// `known.txt` has what still differs. It may only shrink: what is new there is a fault, and what is mended leaves it.
/// `UPSTREAM_REPORT=file` writes each difference with its cases, `UPSTREAM_KNOWN=1` the list anew. `UPSTREAM_ANSWERS=folder`
/// reads other answers, such as those of `go run . -all -answers folder`.
#[test]
#[allow(clippy::disallowed_methods, reason = "tests read their own cases")]
fn answers_are_those_of_upstream() {
    let (mut report, mut found) = (String::new(), BTreeSet::new());
    for resource in all() {
        let name = file_name(resource);
        for ((what, how), case) in differences(resource) {
            let _ = writeln!(report, "{name}\t{what}\t{how}\t{case}");
            found.insert(format!("{name}: {what}"));
        }
    }
    if let Ok(path) = std::env::var("UPSTREAM_REPORT") {
        std::fs::write(path, &report).expect("the report can be written");
    }
    if std::env::var("UPSTREAM_KNOWN").is_ok() {
        let lines: String = found.iter().map(|line| format!("{line}\n")).collect();
        std::fs::write(known(), lines).expect("the list can be written");
    }
    let text = std::fs::read_to_string(known()).expect("the list of known differences");
    let known: BTreeSet<String> = text.lines().map(str::to_owned).collect();
    let (new, mended): (Vec<_>, Vec<_>) = (found.difference(&known).collect(), known.difference(&found).collect());
    assert!(new.is_empty(), "upstream answers otherwise: {new:#?}");
    assert!(mended.is_empty(), "these are mended, and can leave known.txt: {mended:#?}");
}
