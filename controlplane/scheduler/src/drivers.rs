use std::sync::Arc;

use futures::FutureExt;
use k8s_openapi::api::storage::v1::{CSIDriver, CSINode, CSIStorageCapacity, VolumeAttachment};
use keelstone_client::{Object, StoreEvent, Subscription};
use keelstone_machinery::quantity::Quantity;
use keelstone_runtime::SharedInformers;

use crate::{node_info::NodeInfo, selectors::label_selector, storage::Objects};

/// The reports of storage drivers on themselves, on nodes, and on the room that is left.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Drivers {
    pub about: Objects<CSIDriver>,
    pub nodes: Objects<CSINode>,
    pub rooms: Objects<CSIStorageCapacity>,
    pub attachments: Objects<VolumeAttachment>,
}

/// Where there is room for new volumes of one class.
pub type Rooms = Vec<Arc<CSIStorageCapacity>>;

impl Drivers {
    /// The rooms of a class; `None` if its driver does not say where there is room.
    pub fn rooms_of(&self, class: &str, driver: &str) -> Option<Rooms> {
        let about = self.about.get(driver).filter(|about| about.spec.storage_capacity == Some(true))?;
        debug_assert_eq!(about.name(), driver, "a driver is kept under its own name");
        Some(self.rooms.values().filter(|room| room.storage_class_name == class).cloned().collect())
    }
}

/// The free bytes of the largest room that the node can reach and that takes a volume of this size; `None` if there is no
/// such room. A room that reports only its largest volume counts as having no free bytes.
pub fn free_bytes(rooms: &Rooms, wanted: &Quantity, node: &NodeInfo) -> Option<i64> {
    let fits = |room: &&Arc<CSIStorageCapacity>| {
        let largest = room.maximum_volume_size.as_ref().or(room.capacity.as_ref());
        let largest = largest.and_then(|largest| Quantity::parse(&largest.0).ok());
        // Without a topology no node reaches it.
        let reaches = room
            .node_topology
            .as_ref()
            .is_some_and(|topology| label_selector(Some(topology)).matches_by(|key| node.label(key)));
        reaches && largest.is_some_and(|largest| *wanted <= largest)
    };
    let free = |room: &Arc<CSIStorageCapacity>| Some(Quantity::parse(&room.capacity.as_ref()?.0).ok()?.units());
    rooms.iter().filter(fits).map(|room| free(room).unwrap_or(0)).max()
}

pub enum DriverChange {
    About(StoreEvent<CSIDriver>),
    Node(StoreEvent<CSINode>),
    Room(StoreEvent<CSIStorageCapacity>),
    Attachment(StoreEvent<VolumeAttachment>),
}

/// Where the changes of [`Drivers`] come from.
pub struct DriverChanges {
    about: Subscription<CSIDriver>,
    nodes: Subscription<CSINode>,
    rooms: Subscription<CSIStorageCapacity>,
    attachments: Subscription<VolumeAttachment>,
}

impl DriverChanges {
    pub fn of(informers: &SharedInformers) -> Self {
        Self {
            about: informers.store().subscribe(),
            nodes: informers.store().subscribe(),
            rooms: informers.store().subscribe(),
            attachments: informers.store().subscribe(),
        }
    }

    pub async fn wait_synced(&self) {
        let (about, nodes) = (self.about.store(), self.nodes.store());
        let (rooms, attachments) = (self.rooms.store(), self.attachments.store());
        tokio::join!(about.wait_synced(), nodes.wait_synced(), rooms.wait_synced(), attachments.wait_synced());
    }

    /// Waits for the next change. The future may be dropped at any moment.
    pub async fn next(&mut self) -> DriverChange {
        tokio::select! {
            biased;
            change = self.about.next() => DriverChange::About(change),
            change = self.nodes.next() => DriverChange::Node(change),
            change = self.rooms.next() => DriverChange::Room(change),
            change = self.attachments.next() => DriverChange::Attachment(change),
        }
    }

    pub fn take(&self, change: DriverChange, drivers: &mut Drivers) {
        match change {
            DriverChange::About(change) => drivers.about.take(change, self.about.store()),
            DriverChange::Node(change) => drivers.nodes.take(change, self.nodes.store()),
            DriverChange::Room(change) => drivers.rooms.take(change, self.rooms.store()),
            DriverChange::Attachment(change) => drivers.attachments.take(change, self.attachments.store()),
        }
    }

    /// Takes over all changes that there are; false if there is none.
    pub fn follow(&mut self, drivers: &mut Drivers) -> bool {
        let mut has_changed = false;
        while let Some(change) = self.next().now_or_never() {
            self.take(change, drivers);
            has_changed = true;
        }
        has_changed
    }
}
