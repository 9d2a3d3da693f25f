use std::collections::BTreeMap;

use k8s_openapi::{
    api::resource::v1::{CapacityRequirements, DeviceRequest, DeviceSelector, DeviceTaint, DeviceToleration},
    apimachinery::pkg::api::resource::Quantity as ApiQuantity,
};
use keelstone_runtime::devices::tolerates;

/// The devices that a request of a claim asks for, or that one of its alternatives asks for.
#[derive(Clone, Copy, Debug)]
pub struct Wish<'c> {
    request: &'c str,
    alternative: Option<&'c str>,
    pub class: &'c str,
    pub selectors: &'c [DeviceSelector],
    pub mode: &'c str,
    pub count: i64,
    /// The devices are used beside the claims that hold them.
    pub is_admin: bool,
    pub tolerations: &'c [DeviceToleration],
    pub capacity: Option<&'c BTreeMap<String, ApiQuantity>>,
}

impl<'c> Wish<'c> {
    /// The alternatives of a request, the best first; one, if it has none.
    pub fn of(request: &'c DeviceRequest) -> Vec<Self> {
        fn list<T>(list: &Option<Vec<T>>) -> &[T] {
            list.as_deref().unwrap_or_default()
        }
        fn amounts(of: &Option<CapacityRequirements>) -> Option<&BTreeMap<String, ApiQuantity>> {
            of.as_ref().and_then(|capacity| capacity.requests.as_ref())
        }
        let alternatives = request.first_available.iter().flatten().map(|one| Self {
            request: &request.name,
            alternative: Some(&one.name),
            class: &one.device_class_name,
            selectors: list(&one.selectors),
            mode: one.allocation_mode.as_deref().unwrap_or_default(),
            count: one.count.unwrap_or(0),
            is_admin: false,
            tolerations: list(&one.tolerations),
            capacity: amounts(&one.capacity),
        });
        let exactly = request.exactly.iter().filter(|_| request.first_available.is_none()).map(|one| Self {
            request: &request.name,
            alternative: None,
            class: &one.device_class_name,
            selectors: list(&one.selectors),
            mode: one.allocation_mode.as_deref().unwrap_or_default(),
            count: one.count.unwrap_or(0),
            is_admin: one.admin_access == Some(true),
            tolerations: list(&one.tolerations),
            capacity: amounts(&one.capacity),
        });
        alternatives.chain(exactly).collect()
    }

    /// How the claim's status names it.
    pub fn name(&self) -> String {
        match self.alternative {
            Some(alternative) => format!("{}/{alternative}", self.request),
            None => self.request.to_owned(),
        }
    }

    /// The list has the request, or this alternative of it.
    pub fn is_named_by(&self, names: &[String]) -> bool {
        names.iter().any(|name| match name.split_once('/') {
            Some((request, alternative)) => request == self.request && Some(alternative) == self.alternative,
            None => name == self.request,
        })
    }

    pub fn tolerates(&self, taints: Option<&Vec<DeviceTaint>>) -> bool {
        let mut keeping =
            taints.into_iter().flatten().filter(|taint| ["NoExecute", "NoSchedule"].contains(&&*taint.effect));
        keeping.all(|taint| self.tolerations.iter().any(|toleration| tolerates(toleration, taint)))
    }
}
