use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use crate::{Family, Histogram};

/// A histogram for each set of label values. The values are constants, so that no client can make rows without end.
#[derive(Debug)]
pub struct Histograms<const LABELS: usize> {
    names: [&'static str; LABELS],
    bounds: &'static [f64],
    by_values: Mutex<BTreeMap<[&'static str; LABELS], Histogram>>,
}

impl<const LABELS: usize> Histograms<LABELS> {
    pub const fn new(names: [&'static str; LABELS], bounds: &'static [f64]) -> Self {
        Self { names, bounds, by_values: Mutex::new(BTreeMap::new()) }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<[&'static str; LABELS], Histogram>> {
        self.by_values.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn observe(&self, values: [&'static str; LABELS], duration: Duration) {
        self.lock().entry(values).or_insert_with(|| Histogram::new(self.bounds)).observe(duration);
    }

    pub fn add_to(&self, family: &mut Family) {
        for (values, histogram) in self.lock().iter() {
            family.sample(&self.names.into_iter().zip(*values).collect::<Vec<_>>(), histogram);
        }
    }
}
