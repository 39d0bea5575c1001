//! A network in one process, with a switch for each node: for tests and examples.
//!
//! ```text
//! network.node("a:1") ──call("b:1", "raft", …)──▶ what "b:1" registered as "raft"
//! network.cut_off("b:1")                          … Unreachable; TimedOut if it was under way
//! network.cut_link("a:1", "b:1")                  … the same between these two alone
//! network.slow_down("b:1", 50 ms)                 … heard and answered later
//! network.calls("a:1", "raft")                    how often "a:1" has called
//! ```
//!
//! What it does not do: reorder or lose single messages.

use crate::transport::{Handler, Transport, TransportError};
use async_trait::async_trait;
use bytes::Bytes;
use core_domain::ClusterVersion;
use parking_lot::{Mutex, RwLock};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

type Services = HashMap<&'static str, Arc<dyn Handler>>;

/// Used as `Arc<MemoryNetwork>`; nodes exist from their first registration on.
#[derive(Default)]
pub struct MemoryNetwork {
    nodes: RwLock<HashMap<String, Services>>,
    /// Where the handlers of these nodes run. Those of any other node run in the caller's task.
    runtimes: RwLock<HashMap<String, Handle>>,
    cut_off: Mutex<HashSet<String>>,
    /// Pairs, both ways round.
    cut_links: Mutex<HashSet<(String, String)>>,
    /// What calls to these nodes take longer: those of one service, or all.
    delays: Mutex<HashMap<(String, Option<&'static str>), Duration>>,
    /// By who called and the service.
    calls: Mutex<HashMap<(String, &'static str), usize>>,
    version: ClusterVersion,
}

impl MemoryNetwork {
    /// What the node at `address` reaches the others by.
    pub fn node(self: &Arc<Self>, address: impl Into<String>) -> Arc<MemoryTransport> {
        Arc::new(MemoryTransport { network: self.clone(), address: address.into() })
    }

    /// As [`node`](Self::node), for a node with a runtime of its own. Its handlers run there, so the tasks that they spawn
    /// are its own, and it is unreachable once that runtime is gone. An earlier runtime at `address` must have been dropped.
    pub fn node_on(self: &Arc<Self>, address: &str, runtime: &Handle) -> Arc<MemoryTransport> {
        self.unregister(address);
        self.runtimes.write().insert(address.to_owned(), runtime.clone());
        let listening = Listening { network: self.clone(), address: address.to_owned() };
        runtime.spawn(async move {
            let _listening = listening;
            std::future::pending::<()>().await;
        });
        self.node(address)
    }

    fn unregister(&self, address: &str) {
        let services = self.nodes.write().remove(address);
        // Outside the lock: this may drop a whole node.
        drop(services);
    }

    /// Nothing reaches or leaves this node any more.
    pub fn cut_off(&self, address: &str) {
        self.cut_off.lock().insert(address.to_owned());
    }

    /// Its own links; links that were cut one by one stay cut.
    pub fn heal(&self, address: &str) {
        self.cut_off.lock().remove(address);
    }

    /// Nothing passes between these two any more.
    pub fn cut_link(&self, a: &str, b: &str) {
        let mut links = self.cut_links.lock();
        links.insert((a.to_owned(), b.to_owned()));
        links.insert((b.to_owned(), a.to_owned()));
    }

    pub fn heal_link(&self, a: &str, b: &str) {
        let ends =
            |link: &(String, String)| (link.0 == a && link.1 == b) || (link.0 == b && link.1 == a);
        self.cut_links.lock().retain(|link| !ends(link));
    }

    /// Calls to this node take so much longer from now on.
    pub fn slow_down(&self, address: &str, by: Duration) {
        self.delays.lock().insert((address.to_owned(), None), by);
    }

    /// The same for one of its services.
    pub fn slow_down_service(&self, address: &str, service: &'static str, by: Duration) {
        self.delays.lock().insert((address.to_owned(), Some(service)), by);
    }

    /// How often the node at `address` has called `service` anywhere.
    pub fn calls(&self, address: &str, service: &'static str) -> usize {
        self.calls.lock().get(&(address.to_owned(), service)).copied().unwrap_or_default()
    }

    fn is_cut(&self, from: &str, to: &str) -> bool {
        self.is_cut_off(from)
            || self.is_cut_off(to)
            || self.cut_links.lock().contains(&(from.to_owned(), to.to_owned()))
    }

    pub fn is_cut_off(&self, address: &str) -> bool {
        self.cut_off.lock().contains(address)
    }
}

/// Removes a node's services when its runtime drops the task that holds this.
struct Listening {
    network: Arc<MemoryNetwork>,
    address: String,
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.network.unregister(&self.address);
    }
}

/// One node's end of a [`MemoryNetwork`].
pub struct MemoryTransport {
    network: Arc<MemoryNetwork>,
    address: String,
}

#[async_trait]
impl Transport for MemoryTransport {
    fn local_address(&self) -> &str {
        &self.address
    }

    fn cluster_version(&self) -> &ClusterVersion {
        &self.network.version
    }

    async fn call(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        let address = address.to_owned();
        *self.network.calls.lock().entry((self.address.clone(), service)).or_default() += 1;
        let cut = || self.network.is_cut(&self.address, &address);
        let handler = self.network.nodes.read().get(&address).and_then(|s| s.get(service).cloned());
        let Some(handler) = handler.filter(|_| !cut()) else {
            return Err(TransportError::Unreachable { address, reason: "cut off".into() });
        };
        let delay_of =
            |service| self.network.delays.lock().get(&(address.clone(), service)).copied();
        let delay = delay_of(Some(service)).or_else(|| delay_of(None));
        let runtime = self.network.runtimes.read().get(&address).cloned();
        let answering = async {
            if let Some(delay) = delay {
                tokio::time::sleep(delay).await;
            }
            let Some(runtime) = runtime else { return Some(handler.handle(payload).await) };
            let task = runtime.spawn(async move { handler.handle(payload).await });
            AbortOnDropHandle::new(task).await.ok()
        };
        let answered = tokio::time::timeout(timeout, answering).await;
        if cut() {
            return Err(TransportError::TimedOut { address, after: timeout });
        }
        match answered {
            Ok(Some(Ok(answer))) => Ok(answer),
            Ok(Some(Err(reason))) => Err(TransportError::Refused { address, reason }),
            Ok(None) | Err(_) => Err(TransportError::TimedOut { address, after: timeout }),
        }
    }

    fn register(&self, service: &'static str, handler: Arc<dyn Handler>) {
        let mut nodes = self.network.nodes.write();
        nodes.entry(self.address.clone()).or_default().insert(service, handler);
    }
}
