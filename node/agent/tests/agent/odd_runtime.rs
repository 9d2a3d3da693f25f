//! A hollow runtime that can be slow or silent, and notes what it is asked to stop.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use async_trait::async_trait;
use keelstone_agent::{
    images::ImageStore,
    runtime::{
        ContainerSpec, ExecOutput, HollowRuntime, Runtime, RuntimeError, SandboxSpec, SandboxState, StreamRequest,
        StreamServer,
    },
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub struct Odd {
    pub hollow: HollowRuntime,
    /// Nothing is answered.
    pub silent: Arc<AtomicBool>,
    /// The time that a list of sandboxes takes to arrive.
    pub list_delay: Duration,
    /// The time that a container takes to start, during which it is not listed.
    pub start_delay: Duration,
    /// Images that never arrive.
    pub absent: BTreeSet<String>,
    /// Every stop of a container: when, and with which grace.
    pub stops: Arc<Mutex<Vec<(Instant, Duration)>>>,
    /// Containers end only when their grace is over.
    pub stubborn: bool,
    /// As if its containers saw files of the node.
    pub files: bool,
    /// As if its containers listened on their addresses.
    pub network: bool,
    /// All containers that were started.
    pub specs: Arc<Mutex<Vec<ContainerSpec>>>,
    /// Where images are pulled, if they are.
    pub images: Option<Arc<dyn ImageStore>>,
}

impl Odd {
    pub fn new(hollow: HollowRuntime) -> Self {
        let (silent, stops) = (Arc::default(), Arc::default());
        let (absent, specs) = (BTreeSet::new(), Arc::default());
        Self {
            hollow,
            silent,
            list_delay: Duration::ZERO,
            start_delay: Duration::ZERO,
            absent,
            stops,
            stubborn: false,
            files: false,
            network: false,
            specs,
            images: None,
        }
    }

    fn answers(&self) -> Result<(), RuntimeError> {
        match self.silent.load(Ordering::SeqCst) {
            true => Err(RuntimeError::Unavailable("it is stopped".into())),
            false => Ok(()),
        }
    }
}

#[async_trait]
impl Runtime for Odd {
    fn name(&self) -> &'static str {
        "hollow"
    }

    fn has_files(&self) -> bool {
        self.files
    }

    fn has_network(&self) -> bool {
        self.network
    }

    fn images(&self) -> Option<&dyn ImageStore> {
        self.images.as_deref()
    }

    async fn version(&self) -> Result<String, RuntimeError> {
        self.answers()?;
        self.hollow.version().await
    }

    async fn observe(&self) -> Result<Vec<SandboxState>, RuntimeError> {
        self.answers()?;
        let listed = self.hollow.observe().await;
        tokio::time::sleep(self.list_delay).await;
        listed
    }

    async fn start_sandbox(&self, spec: &SandboxSpec) -> Result<String, RuntimeError> {
        self.answers()?;
        self.hollow.start_sandbox(spec).await
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.answers()?;
        self.hollow.stop_sandbox(id).await
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.answers()?;
        self.hollow.remove_sandbox(id).await
    }

    /// The server accepts any upgrade, and then is silent until the agent disconnects.
    async fn streams(&self, _: &StreamRequest) -> Result<StreamServer, RuntimeError> {
        let (near, mut far) = tokio::io::duplex(1 << 10);
        tokio::spawn(async move {
            far.read_u8().await?;
            far.write_all(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n")
                .await?;
            far.read_to_end(&mut Vec::new()).await
        });
        Ok(StreamServer { io: Box::new(near), host: "runtime".parse().unwrap(), path: "/".parse().unwrap() })
    }

    async fn fetch_image(&self, _: &SandboxSpec, spec: &ContainerSpec) -> Result<(), RuntimeError> {
        match self.absent.contains(&spec.image) {
            true => std::future::pending().await,
            false => Ok(()),
        }
    }

    async fn start_container(
        &self,
        sandbox_id: &str,
        sandbox: &SandboxSpec,
        spec: &ContainerSpec,
    ) -> Result<String, RuntimeError> {
        self.answers()?;
        self.specs.lock().unwrap().push(spec.clone());
        tokio::time::sleep(self.start_delay).await;
        self.hollow.start_container(sandbox_id, sandbox, spec).await
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError> {
        self.answers()?;
        self.stops.lock().unwrap().push((Instant::now(), grace));
        if self.stubborn {
            tokio::time::sleep(grace).await;
        }
        self.hollow.stop_container(id, grace).await
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        self.answers()?;
        self.hollow.remove_container(id).await
    }

    async fn exec(&self, id: &str, command: &[String], limit: Duration) -> Result<ExecOutput, RuntimeError> {
        self.answers()?;
        self.hollow.exec(id, command, limit).await
    }
}
