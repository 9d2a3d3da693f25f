use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, PoisonError},
};

use k8s_openapi::api::resource::v1::{Device, DeviceAttribute};
use keelstone_cel::{DeviceSelector, Value, version};

use super::amounts::quantity;
use crate::constants::SELECTORS_MAX;

type Compiled = Arc<Result<DeviceSelector, String>>;

/// Expressions that were compiled for earlier pods. They change no decision.
#[derive(Default)]
pub struct Selectors(Mutex<BTreeMap<String, Compiled>>);

impl Selectors {
    pub fn get(&self, expression: &str) -> Compiled {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(selector) = known.get(expression) {
            return selector.clone();
        }
        if known.len() >= SELECTORS_MAX {
            known.clear();
        }
        let selector = Arc::new(DeviceSelector::compile(expression));
        known.insert(expression.to_owned(), selector.clone());
        selector
    }
}

impl fmt::Debug for Selectors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Selectors")
    }
}

impl PartialEq for Selectors {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// A device as expressions see it.
///
/// # Errors
/// The driver's description of the device makes no sense.
pub fn seen<'d>(driver: &'d str, device: &'d Device) -> Result<keelstone_cel::Device<'d>, String> {
    let attributes = device.attributes.iter().flatten();
    let attributes = attributes.map(|(name, attribute)| match value(attribute) {
        Ok(value) => Ok((name.as_str(), value)),
        Err(error) => Err(format!("attribute {name}: {error}")),
    });
    let attributes = attributes.collect::<Result<Vec<_>, _>>()?;
    let capacity = device.capacity.iter().flatten().map(|(name, capacity)| (name.as_str(), quantity(&capacity.value)));
    let is_shared = device.allow_multiple_allocations == Some(true);
    Ok(keelstone_cel::Device::new(driver, is_shared, attributes.into_iter(), capacity))
}

fn value(attribute: &DeviceAttribute) -> Result<Value<'_>, String> {
    match attribute {
        DeviceAttribute { int: Some(value), .. } => Ok(Value::Int(*value)),
        DeviceAttribute { bool: Some(value), .. } => Ok(Value::Bool(*value)),
        DeviceAttribute { string: Some(value), .. } => Ok(Value::from(value.as_str())),
        DeviceAttribute { version: Some(value), .. } => {
            version(value).map_err(|error| format!("parse semantic version: {error}"))
        }
        _ => Err("unsupported attribute value".to_owned()),
    }
}
