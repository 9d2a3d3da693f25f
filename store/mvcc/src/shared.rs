use std::sync::{
    Arc, Mutex, MutexGuard, PoisonError, RwLock,
    atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
};

use keelstone_engine::{Batch, Engine, EngineError};
use keelstone_env::bug::{self, Bug};
use keelstone_etcd_api::{ApiError, pb};
use tokio::sync::watch;

use crate::{
    LeaseEvent, MvccError, MvccOptions,
    auth::{Access, AuthStatus, Caller},
    compact::Sweep,
    lease::LeaseObserver,
    load, read, record,
    view::View,
    watch::Hub,
};

/// The state that the handles (store, watchers, installers) share.
pub struct Shared {
    pub engine: Arc<dyn Engine>,
    pub options: MvccOptions,
    pub hub: Hub,
    view: RwLock<Arc<View>>,
    /// Locked before `writer` when both are needed.
    sweep: Mutex<Sweep>,
    /// Held by the task that changes the state.
    writer: Mutex<Writer>,
    lease_observer: Mutex<Option<LeaseObserver>>,
    /// Whether auth is on, and at which revision; changes with every published change of it.
    pub auth_changes: watch::Sender<AuthStatus>,
    pub auth_enabled: AtomicBool,
    /// The alarms that are on; changes with every published change of them.
    pub alarm_changes: watch::Sender<Vec<pb::AlarmMember>>,
    /// Bytes of live data, as last seen after a write.
    in_use_bytes: AtomicU64,
    /// The newest format that may be written.
    pub format: AtomicU32,
    /// Counts the installs that were begun; only the newest may go on.
    pub install_session: AtomicU64,
}

/// State of the writing side.
#[derive(Default)]
pub struct Writer {
    writes: u64,
}

/// `in_use_bytes` is refreshed after this number of writes.
const SIZE_REFRESH_WRITES: u64 = 32;

impl Shared {
    pub fn open(engine: Arc<dyn Engine>, options: MvccOptions) -> Result<Self, MvccError> {
        let mut record = load::state_record(&*engine)?;
        let generation = record.as_ref().map_or(0, load::generation);
        load::wipe_generation(&*engine, record::other_generation(generation))?;
        if let Some(record) = &mut record {
            load::upgrade(&*engine, record)?;
        }
        let snapshot = engine.snapshot()?;
        if let Some(record) = record.as_mut().filter(|_| bug::planted(Bug::RevisionFromRows)) {
            record.revision = load::newest_row(&*snapshot, generation)?;
        }
        let sweep = Sweep::new(load::swept(&*snapshot)?);
        let view = load::view(snapshot, record)?;
        let in_use_bytes = engine.size_bytes()?.1.into();
        let auth = AuthStatus { enabled: view.auth.enabled, revision: view.auth.revision };
        Ok(Self {
            auth_changes: watch::Sender::new(auth),
            auth_enabled: auth.enabled.into(),
            alarm_changes: watch::Sender::new(view.alarm_members()),
            hub: Hub::new(view.revision, options.watch_window_events_max),
            engine,
            options,
            view: RwLock::new(Arc::new(view)),
            sweep: Mutex::new(sweep),
            writer: Mutex::new(Writer::default()),
            lease_observer: Mutex::new(None),
            in_use_bytes,
            format: AtomicU32::new(record::FORMAT_VERSION_WITHOUT_LINKS),
            install_session: AtomicU64::new(0),
        })
    }

    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Publishes a new state to readers. The caller holds the writer lock.
    pub fn publish(&self, view: View) {
        let view = Arc::new(view);
        let old = std::mem::replace(&mut *self.view.write().unwrap_or_else(PoisonError::into_inner), Arc::clone(&view));
        let auth = AuthStatus { enabled: view.auth.enabled, revision: view.auth.revision };
        if (old.auth.enabled, old.auth.revision) != (auth.enabled, auth.revision) {
            self.auth_enabled.store(auth.enabled, Ordering::Release);
            self.auth_changes.send_replace(auth);
        }
        if old.alarms != view.alarms {
            self.alarm_changes.send_replace(view.alarm_members());
        }
    }

    pub fn writer(&self) -> MutexGuard<'_, Writer> {
        // A panic while writing leaves the published state whole: it changes by one assignment.
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn sweep(&self) -> MutexGuard<'_, Sweep> {
        // After a panic the sweep's position is at worst behind what was removed.
        self.sweep.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn write(&self, writer: &mut Writer, batch: Batch) -> Result<(), EngineError> {
        self.engine.write(batch)?;
        writer.writes += 1;
        if writer.writes.is_multiple_of(SIZE_REFRESH_WRITES) {
            self.refresh_size()?;
        }
        Ok(())
    }

    /// Replaces the engine snapshot, because the old one keeps the space of removed data from being reclaimed.
    pub fn refresh_snapshot(&self) -> Result<(), EngineError> {
        let _writer = self.writer();
        let mut view = View::clone(&self.view());
        view.snapshot = self.engine.snapshot()?;
        self.publish(view);
        Ok(())
    }

    pub fn refresh_size(&self) -> Result<(), EngineError> {
        self.in_use_bytes.store(self.engine.size_bytes()?.1, Ordering::Relaxed);
        Ok(())
    }

    pub fn in_use_bytes(&self) -> u64 {
        self.in_use_bytes.load(Ordering::Relaxed)
    }

    pub fn set_lease_observer(&self, observer: LeaseObserver) {
        *self.lease_observer.lock().unwrap_or_else(PoisonError::into_inner) = Some(observer);
    }

    pub fn notify_leases(&self, events: impl IntoIterator<Item = LeaseEvent>) {
        let observer = self.lease_observer.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(observer) = observer {
            events.into_iter().for_each(|event| observer(event));
        }
    }

    /// Reads the range of `request` if `caller` may, as of the state that is read.
    pub fn range<T>(
        &self,
        request: &pb::RangeRequest,
        caller: Option<&Caller>,
        read: impl FnOnce(&View) -> Result<T, read::ReadError>,
    ) -> Result<T, ApiError> {
        let view = self.view();
        view.auth.check(caller, Access::Read, &request.key, &request.range_end)?;
        if view.is_corrupt() {
            return Err(ApiError::Corrupt);
        }
        read(&view).map_err(|error| view.refuse(error))
    }
}
