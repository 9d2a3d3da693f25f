use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, RwLock},
};

use http::StatusCode;
use keelstone_env::Env;
use keelstone_metrics::Scrape;

use crate::{backends::Backends, certificates::Certificates, pool::Pool, routes::Routes};

/// The state that all connections share. Each request takes the newest.
pub struct State {
    pub env: Env,
    pub backends: Backends,
    pub pool: Arc<Pool>,
    routes: RwLock<Arc<Routes>>,
    certificates: RwLock<Arc<Certificates>>,
    /// Answers given, by their code.
    answers: Mutex<BTreeMap<u16, u64>>,
}

impl State {
    pub fn new(env: Env, backends: Backends, certificates: Certificates) -> Self {
        Self {
            pool: Arc::new(Pool::new(env.clone())),
            env,
            backends,
            routes: RwLock::default(),
            certificates: RwLock::new(Arc::new(certificates)),
            answers: Mutex::default(),
        }
    }

    pub fn routes(&self) -> Arc<Routes> {
        self.routes.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn certificates(&self) -> Arc<Certificates> {
        self.certificates.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn set_routes(&self, routes: Routes) {
        *self.routes.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(routes);
    }

    pub fn set_certificates(&self, certificates: Certificates) {
        *self.certificates.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(certificates);
    }

    pub fn answered(&self, status: StatusCode) {
        *self.answers.lock().unwrap_or_else(PoisonError::into_inner).entry(status.as_u16()).or_default() += 1;
    }

    pub fn metrics(&self) -> String {
        let mut scrape = Scrape::default();
        let requests = scrape.counter("keelstone_ingress_requests_total", "Requests by status code.");
        for (code, count) in &*self.answers.lock().unwrap_or_else(PoisonError::into_inner) {
            requests.sample(&[("code", &code.to_string())], *count);
        }
        scrape.finish()
    }
}
