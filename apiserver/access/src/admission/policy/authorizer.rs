use keelstone_cel::{Authorizer, Decision, Question, Target};
use keelstone_machinery::selector::{FieldSelector, LabelSelector};

use crate::{Attributes, User, authz::Authorize, user::ALL_AUTHENTICATED};

/// Answers what expressions ask about the rights of a request's user, or of service accounts.
pub struct PolicyAuthorizer<'a> {
    pub user: &'a User,
    pub rbac: &'a dyn Authorize,
}

impl Authorizer for PolicyAuthorizer<'_> {
    fn check(&self, question: &Question) -> Decision {
        let user = match &question.service_account {
            Some((namespace, name)) => {
                // Nobody has authenticated as this account, so Kubernetes does not give it that group.
                let mut account = User::service_account(namespace, name, "");
                account.groups.retain(|group| group != ALL_AUTHENTICATED);
                account
            }
            None => self.user.clone(),
        };
        let asked = match &question.on {
            Target::Path(path) => {
                Attributes { user, verb: question.verb.clone(), path: path.clone(), ..Attributes::default() }
            }
            Target::Resource { group, resource, subresource, namespace, name } => Attributes {
                subresource: subresource.clone(),
                // A selector that cannot be read narrows nothing.
                field_selector: FieldSelector::parse(&question.field_selector).unwrap_or_default(),
                label_selector: LabelSelector::parse(&question.label_selector).unwrap_or_default(),
                ..Attributes::resource(&user, &question.verb, group, resource, namespace, name)
            },
        };
        let decision = self.rbac.authorize(&asked);
        let error = Some(decision.error).filter(|error| !error.is_empty());
        Decision { allowed: decision.allowed, reason: decision.reason, error }
    }
}
