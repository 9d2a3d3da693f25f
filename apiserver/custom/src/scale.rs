//! Where the subresource `scale` finds its numbers.

use keelstone_machinery::field::{Causes, Path};
use serde_json::{Map, Value};

/// The paths of `subresources.scale`, as pointers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scale {
    pub replicas: String,
    pub current_replicas: String,
    /// A text with a label selector.
    pub selector: Option<String>,
}

impl Scale {
    pub fn read(subresources: &Value) -> Option<Self> {
        let path = |name: &str| Some(pointer(subresources["scale"][name].as_str()?));
        Some(Self {
            replicas: path("specReplicasPath")?,
            current_replicas: path("statusReplicasPath")?,
            selector: path("labelSelectorPath").filter(|path| !path.is_empty()),
        })
    }

    /// Sets the number of replicas, and makes the objects on the way to it.
    pub fn set_replicas(&self, object: &mut Value, replicas: i64) {
        let mut at = object;
        for name in self.replicas.split('/').skip(1) {
            if !at.is_object() {
                *at = Value::Object(Map::new());
            }
            at = &mut at[name];
        }
        *at = replicas.into();
    }

    /// Errors of the numbers and the selector in an object.
    pub fn check(&self, object: &Value, only_status: bool, causes: &mut Causes) {
        let numbers = [(&self.replicas, only_status), (&self.current_replicas, false)];
        for (pointer, _) in numbers.into_iter().filter(|(_, passed_over)| !passed_over) {
            let (at, value) = (path(pointer), object.pointer(pointer).unwrap_or(&Value::Null));
            match value.as_i64() {
                None if value.is_null() => {}
                None => {
                    let why = match value.as_str() {
                        Some(text) => format!("{text} is of the type string, expected int64"),
                        None => format!("{value} is not an integer"),
                    };
                    causes.invalid(&at, 0, &format!("{at} accessor error: {why}"));
                }
                Some(number) if number < 0 => causes.invalid(&at, number, "should be a non-negative integer"),
                Some(number) if number > i64::from(i32::MAX) => {
                    causes.invalid(&at, number, "should be less than or equal to 2147483647");
                }
                Some(_) => {}
            }
        }
        let selector = self.selector.as_ref().and_then(|pointer| Some((pointer, object.pointer(pointer)?)));
        if let Some((pointer, value)) = selector.filter(|(_, value)| !value.is_string()) {
            let at = path(pointer);
            causes.invalid(&at, "", &format!("{at} accessor error: {value} is not a string"));
        }
    }
}

fn pointer(path: &str) -> String {
    path.replace('.', "/")
}

fn path(pointer: &str) -> Path {
    Path::from(pointer.replace('/', ".").as_str())
}
