use keelstone_machinery::{ResourceInfo, SubresourceInfo, field::Causes, selector::LabelSelector, validation};
use keelstone_registry::Column;
use serde_json::{Value, json};

use super::{job_spec, job_status};
use crate::apps::workload;
use crate::check;
use crate::columns::{self, column, wide};
use crate::equal;
use crate::json::{at, child, flag, get_mut, has, int, is_empty, is_new, set, text};
use crate::kind::Kind;
use crate::strategy;

pub(super) static INFO: ResourceInfo = ResourceInfo {
    group: "batch",
    kind: "Job",
    plural: "jobs",
    singular: "job",
    categories: &["all"],
    subresources: SUBRESOURCES,
    ..strategy::NAMESPACED
};

static SUBRESOURCES: &[SubresourceInfo] = &[strategy::status("batch", "v1", "Job")];

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Status", "string", "Status of the job."),
    column("Completions", "string", "Pods that have succeeded, of those that must."),
    column("Duration", "string", "Time required to complete the job."),
    columns::AGE,
    columns::CONTAINERS,
    columns::IMAGES,
    wide("Selector", "string", "Which pods the job counts as its own."),
];

/// The labels of a job's pods, each with the older form of its name.
const UID_LABELS: [&str; 2] = ["batch.kubernetes.io/controller-uid", "controller-uid"];
const NAME_LABELS: [&str; 2] = ["batch.kubernetes.io/job-name", "job-name"];

/// Job, batch/v1.
pub static JOBS: Kind = Kind {
    has_status: true,
    revised: Some("spec"),
    orphans_dependents: true,
    orphan_warning: Some(
        "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them or \
         set propagationPolicy=Orphan to suppress this warning",
    ),
    default: |object| {
        if let Some(spec) = child(object, "spec") {
            job_spec::default(spec);
        }
        let labels = at(object, "spec.template.metadata.labels").clone();
        if !labels.is_null()
            && is_empty(object, "metadata.labels")
            && let Some(metadata) = child(object, "metadata")
        {
            set(metadata, "labels", labels);
        }
    },
    prepare: |_, object| {
        if !flag(object, "spec.manualSelector") {
            select_by_uid(object);
        }
    },
    check,
    check_update: |new, old, causes| {
        job_spec::check_update(new, old, causes);
        if equal::changed(&INFO, "status", new, old) {
            job_status::check(new, old, causes);
        }
    },
    fields: &["status.successful"],
    // The selector has an older name of the field.
    field: |object, _| int(object, "status.succeeded").unwrap_or(0).to_string(),
    warn: |new, old| job_spec::warnings(new, old, "spec"),
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let [containers, images, selector] = workload::wide_cells(object);
        vec![
            columns::name(object),
            status(object).into(),
            completions(object).into(),
            duration(object, now).into(),
            columns::age(object, now),
            containers,
            images,
            columns::or_none(selector.as_str().unwrap_or("")),
        ]
    })
};

/// Gives the pods the job's uid and name as labels, and selects by the uid, which no other job has.
fn select_by_uid(object: &mut Value) {
    let (uid, name) = (text(object, "metadata.uid").to_owned(), text(object, "metadata.name").to_owned());
    let Some(spec) = get_mut(object, "spec") else { return };
    let template = child(spec, "template").and_then(|template| child(template, "metadata"));
    if let Some(labels) = template.and_then(|metadata| child(metadata, "labels")?.as_object_mut()) {
        for (keys, value) in [(UID_LABELS, &uid), (NAME_LABELS, &name)] {
            for key in keys {
                labels.entry(key).or_insert_with(|| value.as_str().into());
            }
        }
    }
    let selector = child(spec, "selector").and_then(|selector| child(selector, "matchLabels")?.as_object_mut());
    if let Some(selector) = selector {
        selector.entry(UID_LABELS[0]).or_insert_with(|| uid.into());
    }
}

fn check(object: &Value, causes: &mut Causes) {
    job_spec::check(at(object, "spec"), "spec", causes);
    let (selector, template) = (at(object, "spec.selector"), at(object, "spec.template"));
    // A job that is not stored yet may have none: it is made from the uid.
    if !selector.is_null() || !is_new(object) || flag(object, "spec.manualSelector") {
        if selector.is_null() {
            check::required(causes, "spec.selector", "");
        }
        check::label_selector(causes, "spec.selector", selector);
        if selector.is_null() || LabelSelector::from_value(selector).is_ok_and(|all| !all.matches_object(template)) {
            let detail = "`selector` does not match template `labels`";
            check::invalid(causes, "spec.template.metadata.labels", at(template, "metadata.labels"), detail);
        }
    }
    if is_new(object) && !flag(object, "spec.manualSelector") {
        check_labels(object, causes);
    }
    if let Some(count) = int(object, "spec.completions").filter(|count| *count > 0) {
        let last_host = format!("{}-{}", text(object, "metadata.name"), count - 1);
        if text(object, "spec.completionMode") == "Indexed" && !validation::dns1123_label(&last_host).is_empty() {
            let detail = format!("will not able to create pod with invalid DNS label: {last_host}");
            check::invalid(causes, "metadata.name", at(object, "metadata.name"), &detail);
        }
    }
}

/// Labels and a selector that a client gave beforehand must match the labels and selector that the job needs.
fn check_labels(object: &Value, causes: &mut Causes) {
    let labels = at(object, "spec.template.metadata.labels");
    let mut needed = json!({"metadata": {"labels": {}}});
    for (keys, of) in [(UID_LABELS, "metadata.uid"), (NAME_LABELS, "metadata.name")] {
        for key in keys {
            needed["metadata"]["labels"][key] = text(object, of).into();
            if labels.get(key).is_some_and(|value| value.as_str() != Some(text(object, of))) {
                let detail = format!("must be '{}'", text(object, of));
                check::invalid(causes, &format!("spec.template.metadata.labels[{key}]"), labels, &detail);
            }
        }
    }
    let selector = at(object, "spec.selector");
    if !selector.is_null() && LabelSelector::from_value(selector).is_ok_and(|parsed| !parsed.matches_object(&needed)) {
        check::invalid(causes, "spec.selector", selector, "`selector` not auto-generated");
    }
}

fn status(object: &Value) -> &'static str {
    let has = |condition: &str| text(columns::condition(object, condition), "status") == "True";
    let shown = [
        ("Complete", "Complete"),
        ("Failed", "Failed"),
        ("", "Terminating"),
        ("Suspended", "Suspended"),
        ("FailureTarget", "FailureTarget"),
        ("SuccessCriteriaMet", "SuccessCriteriaMet"),
    ];
    let is_going = !is_empty(object, "metadata.deletionTimestamp");
    let mut holds = shown.iter().filter(|(condition, _)| if condition.is_empty() { is_going } else { has(condition) });
    holds.next().map_or("Running", |(_, shown)| shown)
}

fn completions(object: &Value) -> String {
    let succeeded = int(object, "status.succeeded").unwrap_or(0);
    match (int(object, "spec.completions"), int(object, "spec.parallelism").unwrap_or(0)) {
        (Some(wanted), _) => format!("{succeeded}/{wanted}"),
        (None, workers) if workers > 1 => format!("{succeeded}/1 of {workers}"),
        _ => format!("{succeeded}/1"),
    }
}

fn duration(object: &Value, now_unix_s: i64) -> String {
    let Some(start) = columns::unix_s(text(object, "status.startTime")) else { return String::new() };
    let end = match has(object, "status.completionTime") {
        true => columns::unix_s(text(object, "status.completionTime")),
        false => Some(now_unix_s),
    };
    end.map_or(String::new(), |end| columns::human_duration(end.saturating_sub(start)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, context, errors, update_errors};
    use keelstone_registry::Resource;
    use serde_json::json;

    fn job() -> Value {
        json!({
            "metadata": {"name": "pi", "uid": "u-1"},
            "spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}}},
        })
    }

    fn stored() -> Value {
        let mut object = job();
        JOBS.default(&mut object);
        JOBS.prepare_for_create(&context(""), &mut object);
        object
    }

    #[test]
    fn pods_are_selected_by_the_uid() {
        let object = stored();
        assert_eq!(object["spec"]["selector"], json!({"matchLabels": {"batch.kubernetes.io/controller-uid": "u-1"}}));
        assert_eq!(object["spec"]["template"]["metadata"]["labels"]["job-name"], "pi");
        assert_eq!(errors(&JOBS, object), [""; 0]);
        let mut wrong = job();
        wrong["spec"]["template"]["metadata"] = json!({"labels": {"job-name": "other"}});
        JOBS.prepare_for_create(&context(""), &mut wrong);
        assert_eq!(errors(&JOBS, wrong).len(), 1);
    }

    #[test]
    fn a_template_stays() {
        let mut new = stored();
        new["spec"]["template"]["spec"]["containers"][0]["image"] = "j".into();
        assert_eq!(update_errors(&JOBS, new.clone(), stored()).len(), 1);
        let mut suspended = stored();
        suspended["spec"]["suspend"] = true.into();
        let mut more = suspended.clone();
        more["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "2"}});
        assert_eq!(update_errors(&JOBS, more, suspended), [""; 0], "a suspended job's resources may change");
    }

    #[test]
    fn rows() {
        let mut object = stored();
        object["status"] = json!({"startTime": "1970-01-01T00:00:10Z", "succeeded": 1});
        assert_eq!(cells(&JOBS, &object, 40)[..4], ["pi", "Running", "1/1", "30s"]);
        object["status"]["conditions"] = json!([{"type": "Complete", "status": "True"}]);
        object["status"]["completionTime"] = "1970-01-01T00:00:15Z".into();
        assert_eq!(cells(&JOBS, &object, 40)[..4], ["pi", "Complete", "1/1", "5s"]);
    }

    #[test]
    fn jobs_are_selected_by_their_successes() {
        let of =
            |status: Value| keelstone_registry::Resource::field(&JOBS, &json!({"status": status}), "status.successful");
        assert_eq!((of(json!({})), of(json!({"succeeded": 2}))), (Some("0".into()), Some("2".into())));
    }
}
