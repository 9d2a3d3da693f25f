use super::{
    super::pod::{Pod, counted, quoted, text},
    Violation, violation,
};

/// Types of processes in containers; an empty one leaves the choice to the runtime.
const TYPES: [&str; 4] = ["", "container_t", "container_init_t", "container_kvm_t"];
const TYPES_SINCE_31: [&str; 5] = ["", "container_t", "container_init_t", "container_kvm_t", "container_engine_t"];

pub fn no_other_options(pod: Pod<'_>) -> Option<Violation> {
    only(pod, &TYPES)
}

pub fn no_other_options_since_31(pod: Pod<'_>) -> Option<Violation> {
    only(pod, &TYPES_SINCE_31)
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Forbidden<'a> {
    Type(&'a str),
    User,
    Role,
}

fn only<'a>(pod: Pod<'a>, types: &[&str]) -> Option<Violation> {
    let (setters, found) = pod.setters_with(|context| {
        let options = &context["seLinuxOptions"];
        let kind = text(&options["type"]);
        let set = |name: &str| !text(&options[name]).is_empty();
        let kind = (!types.contains(&kind)).then_some(Forbidden::Type(kind));
        [kind, set("user").then_some(Forbidden::User), set("role").then_some(Forbidden::Role)].into_iter().flatten()
    });
    if setters.is_empty() {
        return None;
    }
    let kind = |option: &Forbidden<'a>| if let Forbidden::Type(kind) = option { Some(*kind) } else { None };
    let kinds: Vec<&str> = found.iter().filter_map(kind).collect();
    let mut details = Vec::new();
    if !kinds.is_empty() {
        details.push(format!("{} {}", counted("type", "types", kinds.len()), quoted(&kinds)));
    }
    if found.contains(&Forbidden::User) {
        details.push("user may not be set".to_owned());
    }
    if found.contains(&Forbidden::Role) {
        details.push("role may not be set".to_owned());
    }
    let detail = format!("{setters} set forbidden securityContext.seLinuxOptions: {}", details.join("; "));
    violation("seLinuxOptions", detail)
}
