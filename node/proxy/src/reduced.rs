//! Objects of the API, reduced to what is used of them while they are read.

use ipnet::IpNet;
use k8s_openapi::{Metadata, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use serde::{Deserialize, Serialize, Serializer};

/// The part of an object's metadata that an informer needs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Meta {
    pub namespace: Box<str>,
    pub name: Box<str>,
    pub resource_version: Box<str>,
}

impl<T: Metadata<Ty = ObjectMeta>> From<&T> for Meta {
    fn from(object: &T) -> Self {
        let meta = object.metadata();
        let keep = |text: &Option<String>| text.as_deref().unwrap_or_default().into();
        Self {
            namespace: keep(&meta.namespace),
            name: keep(&meta.name),
            resource_version: keep(&meta.resource_version),
        }
    }
}

/// A reduced type serializes all its fields: after a rollback, that is how an informer finds what has changed.
pub(crate) fn ranges<S: Serializer>(ranges: &[IpNet], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(ranges.iter().map(ToString::to_string))
}

/// Makes a reduced type an object that informers can follow in place of the API's type.
#[macro_export]
macro_rules! reduced {
    ($reduced:ty, $full:ty, $scope:ty) => {
        impl k8s_openapi::Resource for $reduced {
            const API_VERSION: &'static str = <$full as k8s_openapi::Resource>::API_VERSION;
            const GROUP: &'static str = <$full as k8s_openapi::Resource>::GROUP;
            const KIND: &'static str = <$full as k8s_openapi::Resource>::KIND;
            const VERSION: &'static str = <$full as k8s_openapi::Resource>::VERSION;
            const URL_PATH_SEGMENT: &'static str = <$full as k8s_openapi::Resource>::URL_PATH_SEGMENT;
            type Scope = $scope;
        }

        impl keelstone_client::Object for $reduced {
            fn name(&self) -> &str {
                &self.meta.name
            }

            fn namespace(&self) -> &str {
                &self.meta.namespace
            }

            fn uid(&self) -> &str {
                ""
            }

            fn resource_version(&self) -> &str {
                &self.meta.resource_version
            }

            fn label(&self, _key: &str) -> Option<&str> {
                None
            }

            fn annotation(&self, _key: &str) -> Option<&str> {
                None
            }

            fn owner_uids(&self) -> Vec<&str> {
                Vec::new()
            }

            fn controller_uid(&self) -> Option<&str> {
                None
            }

            fn is_terminating(&self) -> bool {
                false
            }

            fn kind() -> Option<keelstone_machinery::gvk::GroupVersionKind> {
                <$full as keelstone_client::Object>::kind()
            }
        }
    };
}
pub(crate) use reduced;
