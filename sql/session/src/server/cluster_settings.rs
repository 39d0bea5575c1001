//! ALTER SYSTEM: one record in the system range, which every node follows.
//!
//! The node that changes it publishes an event, and the others then read it again. Events can be lost, so each node also
//! reads it every [`RECHECK_INTERVAL`]. An edge node gets no events, and reads it only while it is connected.

use core_domain::services::Tracker;
use core_domain::{
    DomainEvent, EventBus, Key, KvStore, KvTransaction, LockMode, LockedValue, ReadAt, SeenEvent,
    StatementMode, TxnOptions, Value, WaitPolicy, record,
};
use settings::system::{ClusterSettings, NodeSettings, REQUIRE_ENCRYPTION, SystemSettings};
use sql_base::memory;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};

const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const LOGIN_WAIT: Duration = Duration::from_millis(100);
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

pub struct SettingsService {
    kv: Arc<dyn KvStore>,
    node: NodeSettings,
    current: watch::Sender<Arc<SystemSettings>>,
    /// That of `current`, for the check before each statement.
    version: AtomicU64,
    changed: Notify,
    /// Whether this process has read the cluster's record, and not only its own copy.
    has_read: AtomicBool,
}

pub fn key() -> Key {
    ClusterSettings::key()
}

fn decode(stored: Option<&[u8]>) -> SqlResult<ClusterSettings> {
    let decoded = stored.map(|stored| record::decode("the cluster's settings", stored)).transpose();
    Ok(decoded
        .map_err(|error| SqlError::new(sqlstate::DATA_CORRUPTED, error.to_string()))?
        .unwrap_or_default())
}

/// Returns the values from before, and the new settings.
async fn change_within(
    txn: &dyn KvTransaction,
    edit: impl FnOnce(&mut BTreeMap<String, String>) -> SqlResult<()>,
) -> SqlResult<(BTreeMap<String, String>, ClusterSettings)> {
    let locked =
        txn.lock(&[key()], LockMode::Exclusive, WaitPolicy::Wait(Some(LOCK_TIMEOUT))).await?;
    let Some(LockedValue::Locked { value, .. }) = locked.first() else {
        return Err(SqlError::internal("the cluster's settings were not locked"));
    };
    let mut settings = decode(value.as_deref())?;
    let before = settings.values.clone();
    edit(&mut settings.values)?;
    // A node may have saved a version that an accepted data loss has taken from the cluster.
    settings.version = txn.id().0.max(settings.version + 1);
    txn.put(key(), record::encode(&settings).into())?;
    Ok((before, settings))
}

/// Adds the settings that a backup has `stored` to those of a new cluster. That cluster must not begin to write where the old one
/// may still be writing. `founding` has the defaults that the old cluster had by how it was founded. Returns a warning.
pub async fn restore(
    txn: &dyn KvTransaction,
    stored: Option<&Value>,
    founding: &[(&str, &str)],
) -> SqlResult<Option<&'static str>> {
    let mut restored = decode(stored.map(|stored| &stored[..]))?.values;
    restored.remove("backup_destination");
    // It describes the old cluster's disks.
    restored.remove(REQUIRE_ENCRYPTION);
    let has_login_rules = restored.contains_key(login::RULES);
    for (name, value) in founding {
        restored.entry((*name).to_owned()).or_insert_with(|| (*value).to_owned());
    }
    let add = |values: &mut BTreeMap<String, String>| {
        if values.contains_key(login::RULES) {
            restored.retain(|name, _| !login::SETTINGS.contains(&name.as_str()));
        }
        values.extend(restored);
        Ok(())
    };
    let (before, _) = change_within(txn, add).await?;
    Ok(has_login_rules.then(|| match before.contains_key(login::RULES) {
    true => "this cluster keeps its own login_rules",
    false => "the backup's login_rules apply now: if they lock you out, start a node with --set login_rules=",
}))
}

impl SettingsService {
    pub fn new(kv: Arc<dyn KvStore>, node: NodeSettings, events: &dyn EventBus) -> Arc<Self> {
        let current = Arc::new(SystemSettings::new(&node, node.saved.clone()));
        obey(&current);
        let version = AtomicU64::new(node.saved.version);
        let service = Arc::new(Self {
            kv,
            node,
            current: watch::Sender::new(current),
            version,
            changed: Notify::new(),
            has_read: AtomicBool::new(false),
        });
        let told = Arc::downgrade(&service);
        events.subscribe(Arc::new(move |seen: &SeenEvent| {
            // A node that changes state may be this one's peer after a partition, in which events were lost.
            if matches!(
                seen.event,
                DomainEvent::SettingChanged { .. } | DomainEvent::NodeStateChanged { .. }
            ) && let Some(service) = told.upgrade()
            {
                service.changed.notify_one();
            }
        }));
        service
    }

    pub fn current(&self) -> Arc<SystemSettings> {
        self.current.borrow().clone()
    }

    /// The value that this node was started with.
    pub fn flag(&self, name: &str) -> Option<&str> {
        self.node.flags.iter().rfind(|flag| flag.name == name).map(|flag| flag.value.as_str())
    }

    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Whether this process has read the cluster's record, and not only its own copy.
    pub(crate) fn has_read(&self) -> bool {
        self.has_read.load(Ordering::Acquire)
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<SystemSettings>> {
        self.current.subscribe()
    }

    /// Stores a change and takes it over on this node. Returns the values from before.
    ///
    /// # Errors
    /// The system range is unavailable or refuses writes.
    pub async fn change(
        &self,
        edit: impl FnOnce(&mut BTreeMap<String, String>) -> SqlResult<()>,
    ) -> SqlResult<BTreeMap<String, String>> {
        let txn = self.kv.begin(TxnOptions::default()).await?;
        txn.begin_statement(StatementMode::Write).await?;
        let (before, settings) = change_within(&*txn, edit).await?;
        txn.commit().await?;
        self.install(settings, 0);
        Ok(before)
    }

    /// # Errors
    /// The system range is unavailable.
    pub async fn reload(&self) -> SqlResult<()> {
        let known = self.version();
        let txn = self.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        self.install(decode(txn.get(&key(), ReadAt::Snapshot).await?.as_deref())?, known);
        self.has_read.store(true, Ordering::Release);
        Ok(())
    }

    /// The settings for a login. Privileges may have been enforced while this node was down, so its first clients wait a moment
    /// for the cluster's record. Those of an edge node never wait for its link.
    pub async fn for_login(&self) -> Arc<SystemSettings> {
        if !self.has_read.load(Ordering::Acquire) && self.kv.edge().is_none() {
            // A node that is cut off goes by its copy.
            let _ = tokio::time::timeout(LOGIN_WAIT, Box::pin(self.reload())).await;
        }
        self.current()
    }

    /// Keeps this node's settings up to date, for as long as it is polled.
    pub async fn follow(self: Arc<Self>, tracker: Tracker) {
        let edge = self.kv.edge();
        loop {
            if edge.is_some_and(|edge| !edge.is_connected()) {
                tracker.finish();
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            let pause = match tracker.attempt(self.reload()).await {
                Ok(()) => RECHECK_INTERVAL,
                Err(error) => {
                    tracing::debug!(
                        target: "sql::server::cluster_settings",
                        %error, "failed to read the cluster's settings"
                    );
                    RETRY_PAUSE
                }
            };
            if edge.is_some() {
                tokio::time::sleep(RECHECK_INTERVAL).await;
            } else {
                // Either way it is time to look.
                let _ = tokio::time::timeout(pause, self.changed.notified()).await;
            }
        }
    }

    /// An older version is taken only in place of `replaceable`, which this node had before `cluster` was read.
    fn install(&self, cluster: ClusterSettings, replaceable: u64) {
        self.current.send_if_modified(|current| {
            let (old, new) = (current.cluster().version, cluster.version);
            if new == old || (new < old && old != replaceable) {
                return false;
            }
            *current = Arc::new(SystemSettings::new(&self.node, cluster));
            obey(current);
            self.version.store(new, Ordering::Release);
            true
        });
    }
}

/// The settings that this crate obeys outside of sessions.
fn obey(settings: &SystemSettings) {
    memory::set_budget(settings.number::<usize>("query_memory") << 10);
}
