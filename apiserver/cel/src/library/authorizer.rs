//! Questions to the authorizer: may the user of this request, or a service account, do something?

use std::sync::Arc;

use super::{Function, text, texts};
use crate::value::{Error, Outcome, Value};
use keelstone_machinery::validation::{dns1123_label, dns1123_subdomain};

/// The server's authorization, as expressions may ask it.
pub trait Authorizer: Send + Sync {
    fn check(&self, question: &Question) -> Decision;
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Question {
    /// `None`: the user of the request.
    pub service_account: Option<(String, String)>,
    pub verb: String,
    pub on: Target,
    pub field_selector: String,
    pub label_selector: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Path(String),
    Resource { group: String, resource: String, subresource: String, namespace: String, name: String },
}

impl Default for Target {
    fn default() -> Self {
        Self::Path(String::new())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    pub allowed: bool,
    pub reason: String,
    pub error: Option<String>,
}

/// A question in the making, or its answer.
#[derive(Clone)]
pub struct Check<'a> {
    authorizer: &'a dyn Authorizer,
    state: State,
    question: Question,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Start,
    Path,
    Group,
    Resource,
    Decided(Decision),
}

impl std::fmt::Debug for Check<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} {:?}", self.state, self.question)
    }
}

impl<'a> Check<'a> {
    pub fn new(authorizer: &'a dyn Authorizer) -> Self {
        Self { authorizer, state: State::Start, question: Question::default() }
    }

    /// The resource of the request itself.
    pub fn of_resource(authorizer: &'a dyn Authorizer, on: Target) -> Self {
        Self { authorizer, state: State::Resource, question: Question { on, ..Question::default() } }
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self.state {
            State::Start => "kubernetes.authorization.Authorizer",
            State::Path => "kubernetes.authorization.PathCheck",
            State::Group => "kubernetes.authorization.GroupCheck",
            State::Resource => "kubernetes.authorization.ResourceCheck",
            State::Decided(_) => "kubernetes.authorization.Decision",
        }
    }
}

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        "serviceAccount" => |args| {
            let (mut check, args) = next(args, &[State::Start], State::Start)?;
            let [namespace, name] = texts(args)?;
            if !dns1123_subdomain(name).is_empty() {
                return Err(Error::new("Invalid service account name"));
            }
            if !dns1123_label(namespace).is_empty() {
                return Err(Error::new("Invalid service account namespace"));
            }
            check.question.service_account = Some((namespace.to_owned(), name.to_owned()));
            done(check)
        },
        "path" => |args| {
            let (mut check, args) = next(args, &[State::Start], State::Path)?;
            let path = text(args)?;
            if path.trim().is_empty() {
                return Err(Error::new("path must not be empty"));
            }
            check.question.on = Target::Path(path.to_owned());
            done(check)
        },
        "group" => |args| {
            let (mut check, args) = next(args, &[State::Start], State::Group)?;
            let none = String::new;
            let (group, namespace) = (text(args)?.to_owned(), none());
            check.question.on =
                Target::Resource { group, resource: none(), subresource: none(), namespace, name: none() };
            done(check)
        },
        "resource" => |args| match text(&args[args.len().min(1)..])?.trim() {
            "" => Err(Error::new("resource must not be empty")),
            _ => set(args, State::Group, |question, text| match &mut question.on {
                Target::Resource { resource, .. } => *resource = text,
                Target::Path(_) => {}
            }),
        },
        "subresource" => |args| {
            set(args, State::Resource, |question, text| match &mut question.on {
                Target::Resource { subresource, .. } => *subresource = text,
                Target::Path(_) => {}
            })
        },
        "namespace" => |args| {
            set(args, State::Resource, |question, text| match &mut question.on {
                Target::Resource { namespace, .. } => *namespace = text,
                Target::Path(_) => {}
            })
        },
        "name" => |args| {
            set(args, State::Resource, |question, text| match &mut question.on {
                Target::Resource { name, .. } => *name = text,
                Target::Path(_) => {}
            })
        },
        "fieldSelector" => |args| set(args, State::Resource, |question, text| question.field_selector = text),
        "labelSelector" => |args| set(args, State::Resource, |question, text| question.label_selector = text),
        "check" => |args| {
            let (mut check, args) = next(args, &[State::Path, State::Resource], State::Start)?;
            check.question.verb = text(args)?.to_owned();
            check.state = State::Decided(check.authorizer.check(&check.question));
            done(check)
        },
        "allowed" => |args| decided(args, |decision| Value::Bool(decision.allowed)),
        "reason" => |args| decided(args, |decision| Value::from(decision.reason.clone())),
        "errored" => |args| decided(args, |decision| Value::Bool(decision.error.is_some())),
        "error" => |args| decided(args, |decision| Value::from(decision.error.clone().unwrap_or_default())),
        _ => return None,
    })
}

/// The question so far as one in the next state, and the other arguments.
fn next<'v, 'a>(args: &'v [Value<'a>], from: &[State], to: State) -> Result<(Check<'a>, &'v [Value<'a>]), Error> {
    match args {
        [Value::Check(check), args @ ..] if from.contains(&check.state) => {
            Ok((Check { state: to, ..(**check).clone() }, args))
        }
        _ => Err(Error::no_overload()),
    }
}

fn done(check: Check) -> Outcome {
    Ok(Value::Check(Arc::new(check)))
}

fn set<'a>(args: &[Value<'a>], from: State, change: fn(&mut Question, String)) -> Outcome<'a> {
    let (mut check, args) = next(args, &[from], State::Resource)?;
    change(&mut check.question, text(args)?.to_owned());
    done(check)
}

fn decided<'a>(args: &[Value<'a>], read: fn(&Decision) -> Value<'a>) -> Outcome<'a> {
    match args {
        [Value::Check(check)] => match &check.state {
            State::Decided(decision) => Ok(read(decision)),
            _ => Err(Error::no_overload()),
        },
        _ => Err(Error::no_overload()),
    }
}
