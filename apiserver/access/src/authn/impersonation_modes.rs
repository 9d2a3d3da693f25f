//! Who may act as whom. The verb `impersonate` allows any request as the other user. A constrained mode needs
//! `impersonate:MODE` on that user, and `impersonate-on:MODE:VERB` on the object of the request.

use keelstone_machinery::{
    status::{ApiResult, ApiStatus},
    validation::dns1123_subdomain,
};

use super::{impersonation::account_name, impersonation_checks};
use crate::{
    Attributes, User,
    authz::Authorizer,
    user::{MASTERS, NODE_OF_ACCOUNT, NODE_USER_PREFIX, NODES_GROUP},
};

const GROUP: &str = "authentication.k8s.io";
const ASSOCIATED_NODE: &str = "associated-node";
/// From this many groups or extra values on, one question for all comes first, which spares a webhook the others.
const MANY: usize = 4;

/// The user that a request runs as.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Impersonation {
    pub user: User,
    /// The verb `impersonate:MODE` that allowed it; `None` for `impersonate`.
    pub constraint: Option<String>,
}

impl Impersonation {
    /// Finds the narrowest mode in which the sender of `request` may send it as `wanted`.
    ///
    /// # Errors
    /// The refusal of the mode that came furthest, which is the one that the sender's roles were written for.
    pub async fn authorize(authorizer: &Authorizer, request: &Attributes, wanted: &User) -> ApiResult<Self> {
        let mut furthest: Option<(usize, ApiStatus)> = None;
        for mode in modes(&request.user, wanted).iter().copied().map(Some).chain([None]) {
            let Err((passed, refusal)) = pass(authorizer, steps(mode, request, wanted)).await else {
                let mut user = wanted.clone();
                if mode.is_some() && node_name(wanted).is_some() {
                    user.add_group(NODES_GROUP);
                }
                return Ok(Self { user: user.with_implied_groups(), constraint: mode.map(verb) });
            };
            if furthest.as_ref().is_none_or(|(most, _)| passed > *most) {
                furthest = Some((passed, refusal));
            }
        }
        Err(furthest.map_or_else(|| request.forbidden(""), |(_, refusal)| refusal))
    }
}

enum Step {
    Ask(Attributes),
    /// Asks `each` only if `all` is not allowed.
    AskMany {
        all: Attributes,
        each: Vec<Attributes>,
    },
    /// Whatever the roles say.
    Refuse(ApiStatus),
}

/// Fails with the number of steps that were passed.
async fn pass(authorizer: &Authorizer, steps: Vec<Step>) -> Result<(), (usize, ApiStatus)> {
    for (passed, step) in steps.into_iter().enumerate() {
        let checks = match step {
            Step::Ask(one) => vec![one],
            Step::AskMany { all, each } if each.len() >= MANY && authorizer.decide(&all).await.allowed => continue,
            Step::AskMany { each, .. } => each,
            Step::Refuse(refusal) => return Err((passed, refusal)),
        };
        for check in checks {
            authorizer.decide(&check).await.check(&check).map_err(|refusal| (passed, refusal))?;
        }
    }
    Ok(())
}

fn verb(mode: &str) -> String {
    format!("impersonate:{mode}")
}

fn node_name(user: &User) -> Option<&str> {
    user.name.strip_prefix(NODE_USER_PREFIX).filter(|name| dns1123_subdomain(name).is_empty())
}

/// The constrained modes that apply. In them, the sender cannot add anything to a node or a service account.
fn modes(sender: &User, wanted: &User) -> &'static [&'static str] {
    let is_only_name = wanted.uid.is_empty() && wanted.groups.is_empty() && wanted.extra.is_empty();
    let runs_on = |node: &str| {
        sender.service_account_name().is_some() && sender.extra.get(NODE_OF_ACCOUNT).is_some_and(|own| *own == [node])
    };
    match (node_name(wanted), account_name(wanted)) {
        (None, None) => &["user-info"],
        _ if !is_only_name => &[],
        (Some(node), _) if runs_on(node) => &[ASSOCIATED_NODE, "arbitrary-node"],
        (Some(_), _) => &["arbitrary-node"],
        (None, Some(_)) => &["serviceaccount"],
    }
}

/// What a mode demands; `None` is the verb `impersonate`.
fn steps(mode: Option<&str>, request: &Attributes, wanted: &User) -> Vec<Step> {
    let Some(mode) = mode else {
        return impersonation_checks(&request.user, wanted).into_iter().map(Step::Ask).collect();
    };
    let mut action = Attributes { verb: format!("impersonate-on:{mode}:{}", request.verb), ..request.clone() };
    if mode == ASSOCIATED_NODE {
        // The questions are the same for all pods of a DaemonSet, so a webhook's answers can be reused.
        let keys = std::mem::take(&mut action.user.extra).into_keys().collect();
        action.user.extra.insert("authentication.kubernetes.io/associated-node-keys".into(), keys);
    }
    let sender = action.user.clone();
    let on = |resource: &str, subresource: &str, name: &str| Attributes {
        version: "v1".into(),
        subresource: subresource.into(),
        ..Attributes::resource(&sender, &verb(mode), GROUP, resource, "", name)
    };
    let name = match (node_name(wanted), account_name(wanted)) {
        (Some(node), _) => on("nodes", "", if mode == ASSOCIATED_NODE { "*" } else { node }),
        (_, Some((namespace, name))) => Attributes { namespace: namespace.into(), ..on("serviceaccounts", "", name) },
        _ => on("users", "", &wanted.name),
    };
    let mut steps = vec![Step::Ask(action), Step::Ask(name)];
    if !wanted.uid.is_empty() {
        steps.push(Step::Ask(on("uids", "", &wanted.uid)));
    }
    let barred = [("", "the empty string"), (MASTERS, "the system:masters")];
    steps.push(match barred.into_iter().find(|(group, _)| wanted.in_group(group)) {
        Some((group, what)) => {
            Step::Refuse(on("groups", "", group).forbidden(&format!("impersonating {what} group is not allowed")))
        }
        None => {
            let each = wanted.groups.iter().map(|group| on("groups", "", group)).collect();
            Step::AskMany { all: on("groups", "", "*"), each }
        }
    });
    steps.push(match wanted.extra.iter().find_map(|(key, values)| extra_refusal(key, values)) {
        Some(why) => Step::Refuse(on("userextras", "", "").forbidden(&why)),
        None => {
            let pairs = wanted.extra.iter().flat_map(|(key, values)| values.iter().map(move |value| (key, value)));
            let each = pairs.map(|(key, value)| on("userextras", key, value)).collect();
            Step::AskMany { all: on("userextras", "*", "*"), each }
        }
    });
    steps
}

fn extra_refusal(key: &str, values: &[String]) -> Option<String> {
    let is_path_letter = |letter: char| letter.is_ascii_alphanumeric() || "/%:!$&'()*+,;=-._~".contains(letter);
    let is_prefixed_path = key.split_once('/').is_some_and(|(domain, path)| {
        dns1123_subdomain(domain).is_empty() && !path.is_empty() && path.chars().all(is_path_letter)
    });
    let (what, detail) = if key.is_empty() {
        ("the empty string key", String::new())
    } else if !is_prefixed_path {
        let rule = "must be a domain-prefixed path (such as \"acme.io/foo\")";
        ("an invalid key", format!(": extra.key: Invalid value: {key:?}: {rule}"))
    } else if key != key.to_lowercase() {
        ("a non-lowercase key", format!(": {key:?}"))
    } else if values.iter().any(String::is_empty) {
        ("the empty string value", String::new())
    } else {
        return None;
    };
    Some(format!("impersonating {what} in extra is not allowed{detail}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod_on(node: &str) -> User {
        let mut user = User::service_account("x", "robot", "");
        user.extra.insert(NODE_OF_ACCOUNT.into(), vec![node.into()]);
        user
    }

    #[test]
    fn only_a_service_account_with_a_token_of_that_node_is_associated_with_it() {
        let (node, other) = (User::new("system:node:n1", &[]), &["arbitrary-node"]);
        assert_eq!(modes(&pod_on("n1"), &node), [ASSOCIATED_NODE, "arbitrary-node"]);
        assert_eq!(modes(&pod_on("n2"), &node), other);
        assert_eq!(modes(&User { name: "ann".into(), ..pod_on("n1") }, &node), other);
        assert!(modes(&pod_on("n1"), &User { uid: "7".into(), ..node }).is_empty());
    }

    #[test]
    fn the_questions_for_an_associated_node_name_no_node() {
        let asked = |node: &str| -> Vec<Attributes> {
            let request = Attributes::resource(&pod_on(node), "list", "", "pods", "", "");
            let steps = steps(Some(ASSOCIATED_NODE), &request, &User::new(&format!("system:node:{node}"), &[]));
            steps.into_iter().filter_map(|step| if let Step::Ask(one) = step { Some(one) } else { None }).collect()
        };
        let all = asked("n1");
        assert_eq!(all, asked("n2"));
        let short: Vec<_> = all.iter().map(|one| [&*one.verb, &one.group, &one.resource, &one.name]).collect();
        let node = ["impersonate:associated-node", GROUP, "nodes", "*"];
        assert_eq!(short, [["impersonate-on:associated-node:list", "", "pods", ""], node]);
        assert_eq!(all[1].user.extra["authentication.kubernetes.io/associated-node-keys"], [NODE_OF_ACCOUNT]);
    }

    #[test]
    fn extra_needs_lowercase_keys_with_a_domain_and_values() {
        for (key, value, what) in [
            ("", "v", "the empty string key"),
            ("scopes", "v", "an invalid key"),
            ("a_b/c", "v", "an invalid key"),
            ("a.io/b c", "v", "an invalid key"),
            ("a.io/B", "v", "a non-lowercase key"),
            ("a.io/b", "", "the empty string value"),
        ] {
            let refusal = extra_refusal(key, &[value.into()]).unwrap();
            assert!(refusal.starts_with(&format!("impersonating {what} in extra is not allowed")), "{refusal}");
        }
        assert_eq!(extra_refusal("a.io/b", &["v".into()]), None);
    }
}
