use k8s_openapi::api::resource::v1::{Device, DeviceAttribute, DeviceConstraint};

use super::wish::Wish;

/// An attribute in which the devices of a claim have to match, or to differ.
pub struct Constraint<'c> {
    /// The requests that it is about; none stands for all.
    requests: &'c [String],
    attribute: &'c str,
    is_distinct: bool,
    /// The values of the devices that were chosen.
    seen: Vec<&'c DeviceAttribute>,
}

impl<'c> Constraint<'c> {
    /// `None`: it is of a kind that is not known here.
    pub fn new(constraint: &'c DeviceConstraint) -> Option<Self> {
        let (attribute, is_distinct) = match (&constraint.match_attribute, &constraint.distinct_attribute) {
            (Some(attribute), _) => (attribute, false),
            (None, Some(attribute)) => (attribute, true),
            (None, None) => return None,
        };
        let requests = constraint.requests.as_deref().unwrap_or_default();
        Some(Self { requests, attribute, is_distinct, seen: Vec::new() })
    }

    fn concerns(&self, wish: &Wish) -> bool {
        self.requests.is_empty() || wish.is_named_by(self.requests)
    }

    pub fn accepts(&self, wish: &Wish, driver: &str, device: &'c Device) -> bool {
        if !self.concerns(wish) {
            return true;
        }
        let Some(value) = value_of(self.attribute, driver, device) else { return false };
        match self.is_distinct {
            true => self.seen.iter().all(|seen| is_known(value) && !is_same(seen, value)),
            false => self.seen.first().is_none_or(|first| is_same(first, value)),
        }
    }

    pub fn add(&mut self, wish: &Wish, driver: &str, device: &'c Device) {
        if self.concerns(wish) {
            self.seen.extend(value_of(self.attribute, driver, device));
        }
    }

    /// Takes the device back that was added last.
    pub fn remove(&mut self, wish: &Wish) {
        if self.concerns(wish) {
            self.seen.pop();
        }
    }
}

/// Attributes of the device's own driver may leave out its name.
fn value_of<'d>(attribute: &str, driver: &str, device: &'d Device) -> Option<&'d DeviceAttribute> {
    let attributes = device.attributes.as_ref()?;
    attributes.get(attribute).or_else(|| {
        let (domain, name) = attribute.split_once('/')?;
        attributes.get(name).filter(|_| domain == driver)
    })
}

fn is_known(value: &DeviceAttribute) -> bool {
    value.string.is_some() || value.int.is_some() || value.bool.is_some() || value.version.is_some()
}

fn is_same(a: &DeviceAttribute, b: &DeviceAttribute) -> bool {
    let same = |a: &Option<String>, b: &Option<String>| a.is_some() && a == b;
    same(&a.string, &b.string)
        || same(&a.version, &b.version)
        || a.int.is_some() && a.int == b.int
        || a.bool.is_some() && a.bool == b.bool
}
