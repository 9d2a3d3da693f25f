use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use keelstone_etcd_api::pb;

use crate::MvccError;

/// Whether one of the alarms says that member `id`'s state was found to be damaged: nothing of it is served until it is
/// repaired. The alarm of the whole cluster (member 0) is looked at where commands are applied and ranges are read, as in
/// etcd.
pub fn is_quarantined(alarms: &[pb::AlarmMember], id: u64) -> bool {
    alarms.iter().any(|alarm| alarm.alarm() == pb::AlarmType::Corrupt && alarm.member_id == id)
}

/// Whether damaged data was met in a state. All views of the state share it; one that replaces the state begins whole.
#[derive(Clone, Default)]
pub struct Damage(Arc<AtomicBool>);

impl Damage {
    pub fn is_known(&self) -> bool {
        self.0.load(Relaxed)
    }

    /// Notes an error if it tells of damage.
    pub fn note(&self, error: &MvccError) {
        if error.is_damage() {
            self.0.store(true, Relaxed);
        }
    }
}
