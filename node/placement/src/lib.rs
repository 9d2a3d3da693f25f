//! The rules for the nodes that a pod may be placed on: its node selector, its node affinity, and the taints that it
//! tolerates.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodSpec, Taint, Toleration};

/// The name and labels by which pods select a node.
#[derive(Clone, Copy, Debug)]
pub struct NodeLabels<'a> {
    pub name: &'a str,
    pub labels: &'a BTreeMap<String, String>,
}

impl NodeLabels<'_> {
    fn label(&self, key: &str) -> Option<&str> {
        self.labels.get(key).map(String::as_str)
    }
}

/// The pod's node selector and required node affinity take this node.
pub fn selects_node(pod: &PodSpec, node: NodeLabels<'_>) -> bool {
    let mut selector = pod.node_selector.iter().flatten();
    let affinity = pod.affinity.as_ref().and_then(|a| a.node_affinity.as_ref());
    let required = affinity.and_then(|a| a.required_during_scheduling_ignored_during_execution.as_ref());
    selector.all(|(key, value)| node.label(key) == Some(value))
        && required.is_none_or(|required| selector_matches(required, node))
}

/// One of the selector's terms matches the node.
pub fn selector_matches(selector: &NodeSelector, node: NodeLabels<'_>) -> bool {
    selector.node_selector_terms.iter().any(|term| term_matches(term, node))
}

/// All conditions of the term hold; a term without conditions selects nothing.
pub fn term_matches(term: &NodeSelectorTerm, node: NodeLabels<'_>) -> bool {
    let expressions = term.match_expressions.as_deref().unwrap_or_default();
    let fields = term.match_fields.as_deref().unwrap_or_default();
    let by_field =
        |field: &NodeSelectorRequirement| field.key == "metadata.name" && requirement_holds(field, Some(node.name));
    !(expressions.is_empty() && fields.is_empty())
        && expressions.iter().all(|expression| requirement_holds(expression, node.label(&expression.key)))
        && fields.iter().all(by_field)
}

fn requirement_holds(requirement: &NodeSelectorRequirement, value: Option<&str>) -> bool {
    let values = requirement.values.as_deref().unwrap_or_default();
    let listed = value.is_some_and(|value| values.iter().any(|v| v == value));
    let numbers = || Some((value?.parse::<i64>().ok()?, values.first()?.parse::<i64>().ok()?));
    match requirement.operator.as_str() {
        "In" => listed,
        "NotIn" => !listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers().is_some_and(|(label, bound)| label > bound),
        "Lt" => numbers().is_some_and(|(label, bound)| label < bound),
        _ => false,
    }
}

/// The toleration covers the taint (core/v1 Toleration.ToleratesTaint).
pub fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    let (effect, key) = (text(&toleration.effect), text(&toleration.key));
    if !effect.is_empty() && effect != taint.effect || !key.is_empty() && key != taint.key {
        return false;
    }
    match toleration.operator.as_deref().unwrap_or_default() {
        "Exists" => true,
        "" | "Equal" => !key.is_empty() && text(&toleration.value) == text(&taint.value),
        _ => false,
    }
}

/// The first taint of one of these effects that no toleration covers.
pub fn untolerated<'t>(tolerations: &[Toleration], taints: &'t [Taint], effects: &[&str]) -> Option<&'t Taint> {
    let mut of_effect = taints.iter().filter(|taint| effects.contains(&taint.effect.as_str()));
    of_effect.find(|taint| !tolerations.iter().any(|toleration| tolerates(toleration, taint)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_selects_one_node_by_its_name() {
        let requirement = |key: &str, operator: &str, value: &str| NodeSelectorRequirement {
            key: key.into(),
            operator: operator.into(),
            values: Some(vec![value.into()]),
        };
        let labels = BTreeMap::from([("zone".to_owned(), "a".to_owned()), ("cores".to_owned(), "8".to_owned())]);
        let node = NodeLabels { name: "n1", labels: &labels };
        let term = |fields, expressions| NodeSelectorTerm { match_fields: fields, match_expressions: expressions };
        assert!(term_matches(&term(Some(vec![requirement("metadata.name", "In", "n1")]), None), node));
        assert!(!term_matches(&term(Some(vec![requirement("metadata.name", "In", "n2")]), None), node));
        assert!(term_matches(
            &term(None, Some(vec![requirement("cores", "Gt", "4"), requirement("zone", "In", "a")])),
            node
        ));
        assert!(!term_matches(&term(None, Some(vec![requirement("cores", "Lt", "8")])), node));
        assert!(!term_matches(&term(None, None), node));
    }
}
