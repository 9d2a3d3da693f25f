//! DenyServiceExternalIPs: who may write a Service can draw the traffic for any address to it, by naming the address
//! in `externalIPs`. With this plug-in a Service may keep or lose such addresses, but gains none.

use std::collections::BTreeSet;

use keelstone_machinery::status::ApiResult;
use serde_json::Value;

use super::Request;
use crate::authz::node::references::items;

pub(super) fn check(request: &Request, object: Option<&Value>, old: Option<&Value>) -> ApiResult<()> {
    if !request.is("", "services") || addresses(object).is_subset(&addresses(old)) {
        return Ok(());
    }
    Err(request.forbidden("Use of external IPs is denied by admission control"))
}

fn addresses(service: Option<&Value>) -> BTreeSet<&str> {
    service.into_iter().flat_map(|service| items(service, "/spec/externalIPs")).filter_map(Value::as_str).collect()
}
