//! The texts of pods that a node's agent reads.

use std::{borrow::Cow, collections::BTreeMap};

use keelstone_agent::{
    constants::VARIABLES_BYTES_MAX,
    images::ImageName,
    logs,
    parsers::{Credentials, env_file, expand},
};
use serde_json::json;

use crate::{Target, input};

pub const TARGET: Target = Target {
    name: "node",
    parsers: &[
        ("image", image),
        ("registry", registry),
        ("pull-secret", pull_secret),
        ("variables", variables),
        ("env-file", variable_file),
        ("log", log_line),
    ],
    bytes_max: 128 << 10,
    seed_file: include_str!("../../seeds/node.txt"),
    computed_seeds: Vec::new,
};

/// The name with its tag, and the repository alone, name the same repository.
fn image(bytes: &[u8]) -> Option<()> {
    let name = ImageName::parse(input::text(bytes)?)?;
    assert_eq!(ImageName::parse(&name.tagged).as_ref(), Some(&name));
    if let Some(again) = ImageName::parse(&name.repository) {
        assert_eq!(again.repository, name.repository);
    }
    Some(())
}

/// Takes a registry's pattern and an image. A pattern without a star gives its password to that host alone.
fn registry(bytes: &[u8]) -> Option<()> {
    let (pattern, image) = input::text(bytes)?.split_once(' ')?;
    let repository = ImageName::parse(image)?.repository;
    let mut credentials = Credentials::default();
    credentials.add_file(json!({"auths": {pattern: {"username": "u"}}}).to_string().as_bytes()).ok()?;
    credentials.of(&repository).first()?;
    let host = repository.split('/').next().unwrap_or_default();
    assert!(pattern.contains('*') || pattern.contains(host), "{host} gets the password of {pattern}");
    Some(())
}

/// A user's name and password are no longer than the file that has them.
fn pull_secret(bytes: &[u8]) -> Option<()> {
    let mut credentials = Credentials::default();
    credentials.add_file(bytes).ok()?;
    let found = credentials.of("registry.example/team/app");
    assert!(found.iter().map(|one| one.user.len() + one.password.len()).sum::<usize>() <= bytes.len());
    Some(())
}

/// Takes `NAME=value` parts, each of which may use those before it. The values stay within their bound, and any
/// text survives with its dollar signs doubled.
fn variables(bytes: &[u8]) -> Option<()> {
    let (mut known, mut bytes_left) = (BTreeMap::<&str, String>::new(), VARIABLES_BYTES_MAX);
    for part in input::parts(bytes) {
        let (name, text) = input::text(part)?.split_once('=')?;
        let value_of = |name: &str| known.get(name).map(Cow::from);
        assert_eq!(expand(&text.replace('$', "$$"), text.len(), value_of).as_deref(), Some(text));
        let value = expand(text, bytes_left, value_of)?;
        bytes_left = bytes_left.checked_sub(value.len()).expect("the values are within their bound");
        known.insert(name, value);
    }
    Some(())
}

/// Takes a name and a file. A value stands in the file behind its name, and a comment before changes nothing.
fn variable_file(bytes: &[u8]) -> Option<()> {
    let (name, file) = input::text(bytes)?.split_once(' ')?;
    let value = env_file::value(file, name).ok()??;
    assert!(file.contains(&format!("{name}='{value}'")), "the file does not give {name} the value {value:?}");
    assert_eq!(env_file::value(&format!("# it's\n{file}"), name), Ok(Some(value)));
    Some(())
}

/// A line of a container's log begins with its time and ends with its text.
fn log_line(bytes: &[u8]) -> Option<()> {
    let line = logs::parse(bytes)?;
    assert!(bytes.starts_with(line.time.as_bytes()) && bytes.ends_with(line.text));
    assert!(line.time.len() + line.text.len() < bytes.len());
    Some(())
}
