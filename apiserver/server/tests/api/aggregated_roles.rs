//! The server's cache of aggregated roles never outlives a change of a ClusterRole.

use std::sync::Arc;

use keelstone_access::{FixedLister, authz::Rbac};
use proptest::{
    strategy::{Strategy, ValueTree},
    test_runner::TestRunner,
};
use serde_json::{Value, json};

use crate::support::{TestServer, admin, user};

const GROUP: &str = "rbac.authorization.k8s.io";
const ROLES: usize = 4;

#[tokio::test]
async fn after_each_random_change_a_user_has_the_rules_that_an_authorizer_without_a_cache_finds() {
    let (server, mut runner) = (TestServer::start().await, TestRunner::deterministic());
    let roles = format!("/apis/{GROUP}/v1/clusterroles");
    let role_ref = json!({"kind": "ClusterRole", "name": "0"});
    let binding = json!({"metadata": {"name": "a"}, "roleRef": role_ref, "subjects": [{"kind": "User", "name": "a"}]});
    server.create(&format!("/apis/{GROUP}/v1/clusterrolebindings"), &binding).await;
    let mut most_rules = 0;
    for step in 0..150 {
        let [name, part, selected, form, verb] =
            [0..ROLES, 0..2, 0..2, 0..4, 0..5].new_tree(&mut runner).unwrap().current();
        let (is_aggregated, labels) = ((name == 0) != (form == 0), |part: usize| json!({"part": part.to_string()}));
        let role = json!({
            "metadata": {"name": name.to_string(), "labels": labels(part)},
            "aggregationRule": is_aggregated.then(|| json!({"clusterRoleSelectors": [{"matchLabels": labels(selected)}]})),
            "rules": [{"verbs": [step.to_string()], "apiGroups": ["test"], "resources": ["things"]}],
        });
        let (method, body) = if verb == 0 { ("DELETE", Value::Null) } else { ("PUT", role) };
        server.json(admin(), method, &format!("{roles}/{name}"), &body).await;

        // A list waits for the watch cache.
        let (_, listed) = server.json(admin(), "GET", &format!("{roles}?labelSelector=part"), &Value::Null).await;
        let mut lister = FixedLister::default();
        listed["items"].as_array().unwrap().iter().for_each(|role| lister.add(GROUP, "clusterroles", role.clone()));
        let expected = Rbac::new(Arc::new(lister)).rules_of_reference("", &role_ref).unwrap_or_default();
        let expected: Vec<_> = expected.iter().map(|rule| json!(rule.verbs)).collect();

        let reviews = "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews";
        let (_, review) = server.json(user("a", ""), "POST", reviews, &json!({"spec": {"namespace": "default"}})).await;
        let rules = review["status"]["resourceRules"].as_array().unwrap().iter();
        let found: Vec<_> =
            rules.filter(|rule| rule["apiGroups"][0] == "test").map(|rule| rule["verbs"].clone()).collect();
        assert_eq!(found, expected, "after step {step}");
        most_rules = most_rules.max(found.len());
    }
    assert_eq!(most_rules, ROLES - 1);
    server.stop().await;
}
