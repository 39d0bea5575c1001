//! ALTER SYSTEM: one record in the system range, which every node follows. A second record has the pins and blocks of statements.
//!
//! The node that changes it publishes an event, and the others then read it again. Events can be lost, so each node also
//! reads it every [`RECHECK_INTERVAL`]. An edge node gets no events, and reads it only while it is connected.

use super::rule_index::RuleIndex;
use core_domain::services::Tracker;
use core_domain::{
    DomainEvent, EventBus, Key, KvStore, KvTransaction, LockMode, LockedValue, ReadAt, SeenEvent,
    StatementMode, TxnOptions, Value, WaitPolicy, record,
};
use serde::de::DeserializeOwned;
use settings::system::{ClusterSettings, NodeSettings, REQUIRE_ENCRYPTION, SystemSettings};
use sql_base::memory;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use system_tables::StatementRule;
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
    /// The rules of `current`.
    pub(crate) rules: RuleIndex,
    changed: Notify,
    /// Whether this process has read the cluster's record, and not only its own copy.
    has_read: AtomicBool,
}

pub fn key() -> Key {
    ClusterSettings::key()
}

fn decode<T: DeserializeOwned + Default>(stored: Option<&[u8]>) -> SqlResult<T> {
    let decoded = stored.map(|stored| record::decode("the cluster's settings", stored)).transpose();
    Ok(decoded
        .map_err(|error| SqlError::new(sqlstate::DATA_CORRUPTED, error.to_string()))?
        .unwrap_or_default())
}

async fn read_locked<T: DeserializeOwned + Default>(
    txn: &dyn KvTransaction,
    key: Key,
) -> SqlResult<T> {
    let locked =
        txn.lock(&[key], LockMode::Exclusive, WaitPolicy::Wait(Some(LOCK_TIMEOUT))).await?;
    match locked.first() {
        Some(LockedValue::Locked { value, .. }) => decode(value.as_deref()),
        _ => Err(SqlError::internal("the cluster's settings were not locked")),
    }
}

/// Returns the values from before, and the new settings.
async fn change_within(
    txn: &dyn KvTransaction,
    edit: impl FnOnce(&mut ClusterSettings) -> SqlResult<()>,
) -> SqlResult<(BTreeMap<String, String>, ClusterSettings)> {
    let mut settings: ClusterSettings = read_locked(txn, key()).await?;
    if settings.rules_version != 0 {
        settings.rules = read_locked(txn, ClusterSettings::rules_key()).await?;
    }
    let before = settings.clone();
    edit(&mut settings)?;
    // A node may have saved a version that an accepted data loss has taken from the cluster.
    settings.version = txn.id().0.max(settings.version + 1);
    if settings.rules != before.rules {
        let wait = WaitPolicy::Wait(Some(LOCK_TIMEOUT));
        txn.lock(&[ClusterSettings::rules_key()], LockMode::Exclusive, wait).await?;
        txn.put(ClusterSettings::rules_key(), record::encode(&settings.rules).into())?;
        settings.rules_version = settings.version;
    }
    let stored = ClusterSettings { rules: Arc::default(), ..settings.clone() };
    txn.put(key(), record::encode(&stored).into())?;
    Ok((before.values, settings))
}

/// Adds the settings and rules among a backup's `rows` to those of a new cluster. That cluster must not begin to write where the old one
/// may still be writing. `founding` has the defaults that the old cluster had by how it was founded. Returns a warning.
pub async fn restore(
    txn: &dyn KvTransaction,
    rows: &BTreeMap<Key, Value>,
    founding: &[(&str, &str)],
) -> SqlResult<Option<&'static str>> {
    let stored = |key: Key| rows.get(&key).map(|stored| &stored[..]);
    let mut restored = decode::<ClusterSettings>(stored(key()))?.values;
    let rules = decode(stored(ClusterSettings::rules_key()))?;
    restored.remove("backup_destination");
    // It describes the old cluster's disks.
    restored.remove(REQUIRE_ENCRYPTION);
    let has_login_rules = restored.contains_key(login::RULES);
    for (name, value) in founding {
        restored.entry((*name).to_owned()).or_insert_with(|| (*value).to_owned());
    }
    let add = |settings: &mut ClusterSettings| {
        // The restore replaces the databases that earlier rules were for.
        settings.rules = rules;
        let values = &mut settings.values;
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
        let (version, rules) = (AtomicU64::new(node.saved.version), RuleIndex::default());
        rules.replace(&node.saved.rules);
        let service = Arc::new(Self {
            kv,
            node,
            current: watch::Sender::new(current),
            version,
            rules,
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
        Ok(self.commit_change(|settings| edit(&mut settings.values)).await?.0)
    }

    /// The same for the pins and blocks. Returns the new settings.
    pub(super) async fn change_rules(
        &self,
        edit: impl FnOnce(&mut Vec<StatementRule>) -> SqlResult<()>,
    ) -> SqlResult<ClusterSettings> {
        let changed = self.commit_change(|settings| {
            let mut rules = settings.rules.to_vec();
            edit(&mut rules)?;
            settings.rules = rules.into();
            Ok(())
        });
        Ok(changed.await?.1)
    }

    async fn commit_change(
        &self,
        edit: impl FnOnce(&mut ClusterSettings) -> SqlResult<()>,
    ) -> SqlResult<(BTreeMap<String, String>, ClusterSettings)> {
        let txn = self.kv.begin(TxnOptions::default()).await?;
        txn.begin_statement(StatementMode::Write).await?;
        let (before, settings) = change_within(&*txn, edit).await?;
        txn.commit().await?;
        self.install(settings.clone(), 0);
        Ok((before, settings))
    }

    /// Takes over the settings, with their rules, that another node has just committed.
    pub(super) fn learn(&self, record: &[u8]) -> SqlResult<()> {
        self.install(decode(Some(record))?, 0);
        Ok(())
    }

    /// # Errors
    /// The system range is unavailable.
    pub async fn reload(&self) -> SqlResult<()> {
        let known = self.current();
        let txn = self.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        let mut cluster: ClusterSettings =
            decode(txn.get(&key(), ReadAt::Snapshot).await?.as_deref())?;
        cluster.rules = match cluster.rules_version == known.cluster().rules_version {
            true => known.cluster().rules.clone(),
            false => {
                decode(txn.get(&ClusterSettings::rules_key(), ReadAt::Snapshot).await?.as_deref())?
            }
        };
        self.install(cluster, known.cluster().version);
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
            if cluster.rules_version != current.cluster().rules_version {
                self.rules.replace(&cluster.rules);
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
