//! Fetches what an autoscaler's metrics are now: from `metrics.k8s.io`, and from `custom.metrics.k8s.io` and
//! `external.metrics.k8s.io` where an add-on serves them.

use std::time::Duration;

use http::Method;
use k8s_openapi::{api::autoscaling::v2::MetricSpec, jiff::Timestamp};
use keelstone_client::{Client, ClientResult, Query};
use keelstone_env::duration;
use keelstone_machinery::{quantity::Quantity, selector::LabelSelector};
use serde_json::Value;

use super::{
    demand::{Sample, Samples},
    plan::Measured,
};
use crate::{common::discovery::resource_of, constants::METRIC_WINDOW_S};

const CUSTOM: &str = "custom.metrics.k8s.io";
const EXTERNAL: &str = "external.metrics.k8s.io";

/// # Errors
/// Why the metric is not known.
pub async fn measure(
    client: &Client,
    namespace: &str,
    pods: &LabelSelector,
    metric: &MetricSpec,
) -> Result<Measured, String> {
    if let Some(source) = &metric.resource {
        return of_resource(client, namespace, pods, &source.name, None).await.map(Measured::Pods);
    }
    if let Some(source) = &metric.container_resource {
        let container = Some(source.container.as_str());
        return of_resource(client, namespace, pods, &source.name, container).await.map(Measured::Pods);
    }
    let selector = |metric: &k8s_openapi::api::autoscaling::v2::MetricIdentifier| {
        let selector = metric.selector.as_ref().and_then(|selector| serde_json::to_value(selector).ok())?;
        LabelSelector::from_value(&selector).ok().map(|selector| selector.to_string()).filter(|text| !text.is_empty())
    };
    if let Some(source) = &metric.pods {
        let query = Query::new().optional("labelSelector", Some(pods));
        let query = query.optional("metricLabelSelector", selector(&source.metric));
        let path = format!("namespaces/{namespace}/pods/*/{}", Query::escape(&source.metric.name));
        let items = ask(client, CUSTOM, &query.onto(path)).await?;
        let sample =
            |item: &Value| Some((item["describedObject"]["name"].as_str()?.to_owned(), sample(item, &item["value"])?));
        return Ok(Measured::Pods(items.iter().filter_map(sample).collect()));
    }
    if let Some(source) = &metric.object {
        let (object, name) = (&source.described_object, Query::escape(&source.metric.name));
        let path = if object.kind == "Namespace" {
            format!("namespaces/{namespace}/metrics/{name}")
        } else {
            let api_version = object.api_version.as_deref().unwrap_or("v1");
            let resource = resource_of(client, api_version, &object.kind).await?.group_resource();
            format!("namespaces/{namespace}/{resource}/{}/{name}", Query::escape(&object.name))
        };
        let query = Query::new().optional("metricLabelSelector", selector(&source.metric));
        let items = ask(client, CUSTOM, &query.onto(path)).await?;
        return Ok(Measured::Value(milli(&items[0]["value"]).ok_or("the metric has no value")?));
    }
    if let Some(source) = &metric.external {
        let query = Query::new().optional("labelSelector", selector(&source.metric));
        let path = format!("namespaces/{namespace}/{}", Query::escape(&source.metric.name));
        let items = ask(client, EXTERNAL, &query.onto(path)).await?;
        let values = items.iter().filter_map(|item| milli(&item["value"]));
        return Ok(Measured::Value(values.fold(0, i64::saturating_add)));
    }
    // The plan names the type.
    Ok(Measured::Value(0))
}

async fn of_resource(
    client: &Client,
    namespace: &str,
    pods: &LabelSelector,
    resource: &str,
    container: Option<&str>,
) -> Result<Samples, String> {
    let query = Query::new().optional("labelSelector", Some(pods));
    let path = query.onto(format!("/apis/metrics.k8s.io/v1beta1/namespaces/{namespace}/pods"));
    let failed = |why: &str| format!("unable to get metrics for resource {resource}: {why}");
    let list: ClientResult<Value> = client.call(Method::GET, &path, None).await;
    let list = list.map_err(|error| failed(&format!("unable to fetch metrics from resource metrics API: {error}")))?;
    let items = list["items"].as_array().filter(|items| !items.is_empty());
    let items = items.ok_or_else(|| failed("no metrics returned from resource metrics API"))?;
    let sample = |item: &Value| {
        let mut used = 0_i64;
        let containers = item["containers"].as_array()?.iter();
        let mut counted = containers.filter(|c| container.is_none_or(|name| c["name"] == name)).peekable();
        counted.peek()?;
        for container in counted {
            used = used.saturating_add(milli(&container["usage"][resource])?);
        }
        let name = item["metadata"]["name"].as_str()?.to_owned();
        Some((name, Sample { value: used, ..sample(item, &Value::from("0"))? }))
    };
    Ok(items.iter().filter_map(sample).collect())
}

/// A list of metrics, in the version that is served.
async fn ask(client: &Client, group: &str, path: &str) -> Result<Vec<Value>, String> {
    let what = group.split('.').next().unwrap_or_default();
    let failed = |why: String| format!("unable to fetch metrics from {what} metrics API: {why}");
    let served: ClientResult<Value> = client.call(Method::GET, &format!("/apis/{group}"), None).await;
    let served = served.map_err(|error| failed(error.to_string()))?;
    let version = served["preferredVersion"]["groupVersion"].as_str().ok_or_else(|| failed("no version".into()))?;
    let list: ClientResult<Value> = client.call(Method::GET, &format!("/apis/{version}/{path}"), None).await;
    let mut list = list.map_err(|error| failed(error.to_string()))?;
    match list["items"].take() {
        Value::Array(items) if !items.is_empty() => Ok(items),
        _ => Err(format!("no metrics returned from {what} metrics API")),
    }
}

fn milli(quantity: &Value) -> Option<i64> {
    Quantity::from_value(quantity).ok().map(|quantity| quantity.milli())
}

fn sample(item: &Value, value: &Value) -> Option<Sample> {
    let seconds = [&item["windowSeconds"], &item["window"]].into_iter().find_map(window_s);
    Some(Sample {
        value: milli(value)?,
        at: item["timestamp"].as_str()?.parse::<Timestamp>().ok()?,
        window: Duration::from_secs_f64(seconds.unwrap_or(METRIC_WINDOW_S)),
    })
}

/// A number of seconds, or a duration as Go writes it: `1m30.5s`.
fn window_s(window: &Value) -> Option<f64> {
    let seconds = window.as_f64().or_else(|| Some(duration::parse(window.as_str()?)?.as_secs_f64()));
    seconds.filter(|seconds| (0.0..86_400.0).contains(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn windows_are_read_in_both_forms() {
        for (text, seconds) in [
            (json!("1m30.5s"), Some(90.5)),
            (json!("10s"), Some(10.0)),
            (json!(15), Some(15.0)),
            (json!("500000us"), Some(0.5)),
            (json!(-1), None),
            (json!("10"), None),
            (json!("5y"), None),
            (Value::Null, None),
        ] {
            assert_eq!(window_s(&text), seconds, "{text}");
        }
    }
}
