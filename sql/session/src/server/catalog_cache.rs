//! The newest catalog this process knows, shared by its sessions.
//!
//! ```text
//! first use          scan /system/catalog; nothing there: write the bootstrap catalog
//!                    no leader answers: what the replicas here have of it, or this node's copy
//! DDL committed here `install`: visible to the next statement of every session of this process
//! DDL elsewhere      every timestamp of the oracle comes with the time of the catalog's last change: who
//!                    begins after it looks again first (`catch_up`), and reads the records that have changed
//! ```
//!
//! Sessions that ask no leader, causal and eventual ones, hear of a change together with the closed timestamps that
//! they read at. If the new schema is not to be had, they read what was there before it.
//!
//! An edge node takes every catalog from its copy, so the tables of the copy always fit it. A strong statement there waits until the
//! copy has the newest one.
//!
//! A catalog that only replicas vouch for is good enough to read what they have. Whoever asks leaders by it has drawn a
//! timestamp first, and so looks again.

use super::catalog_copy::CatalogCopy;
use super::change_times::ChangeTimes;
use super::read_only::ReadOnlyGate;
use catalog::FunctionResults;
use catalog::{Catalog, Oid, bootstrap, persistence};
use core_domain::edge::Edge;
use core_domain::history::{Export, Versions};
use core_domain::{
    ClusterVersion, ConsistencyLevel, Feature, KvError, KvLocks, KvReads, KvStore, LockMode,
    LockedValue, PointRead, ReadAt, ReadWish, ScanOptions, Span, StatementMode, Timestamp,
    TxnOptions, WaitPolicy, out_of_line,
};
use parking_lot::{Mutex, RwLock};
use sql_base::latch::Latch;
use sql_base::resources::Resources;
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// How old the knowledge of the catalog version may get before it is looked at again.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long the first use waits for leaders before it looks at what is here.
const PATIENCE: Duration = Duration::from_millis(500);
/// How long somebody waits for them who could do without.
const GLANCE: Duration = Duration::from_millis(100);
/// How long a statement waits for a version that another node has announced.
const ANNOUNCED_WAIT_MAX: Duration = Duration::from_secs(1);
/// After a glance in vain, nobody else tries for so long.
const GLANCE_INTERVAL: Duration = Duration::from_secs(2);
/// How long an edge node waits for its copy to have a catalog that it needs.
const COPY_WAIT_MAX: Duration = Duration::from_secs(10);

pub struct CatalogCache {
    kv: Arc<dyn KvStore>,
    /// Decides what a new cluster's catalog may hold.
    version: ClusterVersion,
    current: RwLock<Option<Arc<Catalog>>>,
    /// It is told of each catalog, and up to when that is the newest.
    pub(super) gate: Arc<ReadOnlyGate>,
    /// It is given the limits of each catalog.
    pub(super) resources: Arc<Resources>,
    start: Instant,
    /// Milliseconds since `start`.
    checked_at_ms: AtomicU64,
    checking: AtomicBool,
    /// Milliseconds since `start`: nobody glances before.
    glance_at_ms: AtomicU64,
    /// Up to here `current` is known to be the newest.
    newest_at: AtomicU64,
    /// Written while `current` is locked.
    changes: RwLock<ChangeTimes>,
    /// The older catalog that was last asked for.
    past: Mutex<Option<Arc<Catalog>>>,
    /// A version that another node has committed; zero after a failure to load it.
    announced: AtomicU64,
    loading: Latch,
    /// On an edge node. `loading` may be held for as long as its link takes to fail.
    following: Latch,
    /// This node's copy, and up to when it was the newest; until the first load.
    copy: Mutex<Option<(CatalogCopy, Timestamp)>>,
    /// If this node started with its copy or with what its replicas had: up to when that was the newest. Else zero.
    copied_at: AtomicU64,
}

impl CatalogCache {
    pub fn new(kv: Arc<dyn KvStore>, version: ClusterVersion) -> Self {
        Self {
            gate: Arc::new(ReadOnlyGate::new(&kv)),
            resources: Arc::default(),
            kv,
            version,
            current: RwLock::new(None),
            start: Instant::now(),
            checked_at_ms: AtomicU64::new(0),
            checking: AtomicBool::new(false),
            glance_at_ms: AtomicU64::new(0),
            newest_at: AtomicU64::new(0),
            changes: RwLock::default(),
            past: Mutex::default(),
            announced: AtomicU64::new(0),
            loading: Latch::default(),
            following: Latch::default(),
            copy: Mutex::default(),
            copied_at: AtomicU64::new(0),
        }
    }

    pub(crate) fn fall_back_on(&self, copy: CatalogCopy, newest_at: Timestamp) {
        *self.copy.lock() = Some((copy, newest_at));
    }

    /// The catalog known now, which is the copy if there was no other.
    fn adopt_copy(&self) -> SqlResult<Option<Arc<Catalog>>> {
        // Held throughout, so that another session finds either the copy or the catalog.
        let mut stored = self.copy.lock();
        if let Some((copy, newest_at)) = stored.take()
            && let Some(catalog) = Catalog::load(copy.records)?
        {
            self.copied_at.store(newest_at.0, Ordering::Release);
            self.replace(Arc::new(catalog), copy.committed);
            self.is_newest_at(newest_at);
        }
        Ok(self.current.read().clone())
    }

    /// The catalog known now, loaded if there is none. Starts a look at the version in the
    /// background if the last one is too old.
    pub async fn current(self: &Arc<Self>) -> SqlResult<Arc<Catalog>> {
        match self.known() {
            Some(catalog) if catalog.version() >= self.announced.load(Ordering::Acquire) => {
                Ok(catalog)
            }
            Some(known) => Ok(out_of_line(|| self.load_announced()).await.unwrap_or(known)),
            None => out_of_line(|| self.first()).await,
        }
    }

    /// Another node knows this version. Parameter types are inferred before a statement has a timestamp,
    /// so they would otherwise follow the old schema for a moment after a table's lock is released.
    pub(crate) fn hear_of(&self, version: u64) {
        self.announced.fetch_max(version, Ordering::AcqRel);
    }

    async fn load_announced(&self) -> Option<Arc<Catalog>> {
        let load = async {
            let _one_at_a_time = self.loading.lock().await;
            let known = self.current.read().clone()?;
            match known.version() < self.announced.load(Ordering::Acquire) {
                true => self.look().await.ok(),
                false => Some(known),
            }
        };
        let loaded = tokio::time::timeout(ANNOUNCED_WAIT_MAX, load).await.ok().flatten();
        if loaded.is_none() {
            self.announced.store(0, Ordering::Release);
        }
        loaded
    }

    /// The newest catalog if a leader answers at once, else the one known here: a role that was
    /// changed on another node must not get in once more. An edge node goes by its copy, and never waits for its link.
    pub async fn for_login(self: &Arc<Self>) -> SqlResult<Arc<Catalog>> {
        if let Some(edge) = self.kv.edge() {
            return self.follow_copy(edge).await;
        }
        let known = self.current().await?;
        let newest = tokio::time::timeout(GLANCE, Box::pin(self.refresh())).await;
        Ok(newest.ok().and_then(Result::ok).unwrap_or(known))
    }

    /// [`current`](Self::current) without waiting; `None` before the first load.
    pub fn known(self: &Arc<Self>) -> Option<Arc<Catalog>> {
        self.look_if_due();
        self.current.read().clone()
    }

    /// The catalog known now, without any look at the store.
    pub fn peek(&self) -> Option<Arc<Catalog>> {
        self.current.read().clone()
    }

    fn look_if_due(self: &Arc<Self>) {
        let now =
            sql_base::cpu::poll_began().saturating_duration_since(self.start).as_millis() as u64;
        let age = now.saturating_sub(self.checked_at_ms.load(Ordering::Relaxed));
        if age > CHECK_INTERVAL.as_millis() as u64 && !self.checking.swap(true, Ordering::AcqRel) {
            self.look_in_background();
        }
    }

    /// The task is large, and must not enlarge the stack frames of statements.
    #[inline(never)]
    fn look_in_background(self: &Arc<Self>) {
        let cache = self.clone();
        tokio::spawn(async move {
            let looked = match cache.kv.edge() {
                Some(edge) => cache.follow_copy(edge).await,
                None => cache.refresh().await,
            };
            if let Err(error) = looked {
                tracing::debug!(
                    target: "sql::server::catalog_cache",
                    %error, "cannot look at the catalog version"
                );
            }
            if cache.kv.edge().is_some() {
                let now = cache.start.elapsed().as_millis() as u64;
                cache.checked_at_ms.store(now, Ordering::Relaxed);
            }
            cache.checking.store(false, Ordering::Release);
        });
    }

    /// The version of [`known`](Self::known).
    pub(crate) fn known_version(self: &Arc<Self>) -> Option<u64> {
        self.look_if_due();
        self.current.read().as_ref().map(|known| known.version())
    }

    /// Whether it has changed before the last timestamp that somebody here has drawn.
    pub fn is_outdated(&self) -> bool {
        let newest_at = self.newest_at.load(Ordering::Acquire);
        // No leader has confirmed the catalog since this node started.
        let is_unconfirmed = newest_at > 0 && newest_at == self.copied_at.load(Ordering::Acquire);
        is_unconfirmed || self.kv.catalog_changed().0 > newest_at
    }

    /// Whether it is the right one for a snapshot at `at`, by what is known here.
    pub(crate) fn is_right_at(&self, at: Timestamp) -> bool {
        !self.is_outdated() || at.0 <= self.newest_at.load(Ordering::Acquire)
    }

    /// Up to where it is right, while there is a newer one that no leader tells.
    pub(crate) fn ceiling(&self) -> Option<Timestamp> {
        let is_cut_off = || {
            let now = self.start.elapsed().as_millis() as u64;
            now < self.glance_at_ms.load(Ordering::Relaxed)
        };
        let newest_at = || Timestamp(self.newest_at.load(Ordering::Acquire));
        (self.is_outdated() && is_cut_off()).then(newest_at)
    }

    /// The catalog as of the last timestamp that somebody here has drawn, or later.
    pub async fn catch_up(&self) -> SqlResult<()> {
        let _one_at_a_time = self.loading.lock().await;
        while self.is_outdated() {
            self.look().await?;
        }
        Ok(())
    }

    /// As `catch_up` if leaders answer at once. False: this node may be cut off, and follows what its
    /// replicas have of the catalog.
    async fn glance(&self) -> bool {
        let now = || self.start.elapsed().as_millis() as u64;
        if now() < self.glance_at_ms.load(Ordering::Relaxed) {
            return !self.is_outdated();
        }
        if let Ok(Ok(())) = tokio::time::timeout(GLANCE, self.catch_up()).await {
            return true;
        }
        let next = now() + GLANCE_INTERVAL.as_millis() as u64;
        self.glance_at_ms.store(next, Ordering::Relaxed);
        let _ = tokio::time::timeout(GLANCE, self.recall()).await;
        !self.is_outdated()
    }

    /// Whether the known catalog is right for a causal or eventual statement at `snapshot`, after what effort such a statement is worth.
    /// `writes`: it is provisional, and should follow the newest catalog if that is to be had.
    ///
    /// # Errors
    /// On an edge node: the statement reads at the leaders, and the copy does not have their catalog.
    pub(crate) async fn learn_nearby(&self, snapshot: Timestamp, writes: bool) -> SqlResult<bool> {
        let Some(edge) = self.kv.edge() else {
            return Ok(match writes {
                true => self.glance().await || self.is_right_at(snapshot),
                false => self.is_right_at(snapshot) || self.glance().await,
            });
        };
        self.follow_copy(edge).await?;
        if !self.is_right_at(snapshot) {
            self.catch_up().await?;
        }
        Ok(true)
    }

    /// Takes the catalog of the newest cut. It asks no other node, unless this one has no copy yet.
    pub(super) async fn follow_copy(&self, edge: &dyn Edge) -> SqlResult<Arc<Catalog>> {
        if self.peek().is_none() {
            reach(edge, Timestamp::ZERO).await?;
        }
        let is_behind = || edge.position().0 > self.newest_at.load(Ordering::Acquire);
        if is_behind() {
            let _one_at_a_time = self.following.lock().await;
            if is_behind() {
                self.read_here(persistence::span()).await?;
            }
        }
        self.peek().ok_or_else(|| SqlError::internal("this edge node's copy has no catalog"))
    }

    /// Catches up, and so ends the [`ceiling`](Self::ceiling). Returns false if the leaders have not answered by `deadline`.
    pub(crate) async fn lift_ceiling(&self, deadline: tokio::time::Instant) -> bool {
        let Ok(Ok(())) = tokio::time::timeout_at(deadline, self.catch_up()).await else {
            return false;
        };
        self.glance_at_ms.store(0, Ordering::Relaxed);
        true
    }

    /// A catalog that was committed at `since`, or before, and was the newest then.
    pub fn install(&self, catalog: Arc<Catalog>, since: Timestamp) {
        self.replace(catalog, since);
        self.is_newest_at(since);
    }

    fn is_newest_at(&self, at: Timestamp) {
        self.gate.confirm_catalog(at);
        self.newest_at.fetch_max(at.0, Ordering::AcqRel);
    }

    fn replace(&self, catalog: Arc<Catalog>, since: Timestamp) {
        let mut current = self.current.write();
        if current.as_ref().is_some_and(|known| known.version() >= catalog.version()) {
            return;
        }
        self.changes.write().record(current.as_deref(), &catalog, since);
        self.gate.follow_catalog(&catalog, since);
        self.resources.set_limits(super::resources::limits_of(&catalog));
        *current = Some(catalog);
    }

    /// A statement that follows the current catalog and depends on these objects must not read below this timestamp.
    pub(crate) fn last_change_of(&self, objects: impl Iterator<Item = Oid>) -> Timestamp {
        self.changes.read().last_of(objects)
    }

    /// The same for all objects.
    pub(crate) fn last_change(&self) -> Timestamp {
        self.changes.read().last()
    }

    /// The catalog at a snapshot that a transaction of this node holds. It is empty before the cluster's first one.
    pub async fn at(&self, snapshot: Timestamp) -> SqlResult<Arc<Catalog>> {
        // In this order: a newer one may come in between.
        let is_new_enough = self.is_right_at(snapshot);
        let current = self.peek();
        if let Some(current) = current.filter(|_| is_new_enough && self.last_change() <= snapshot) {
            return Ok(current);
        }
        let options =
            TxnOptions { read_only: true, as_of: Some(snapshot), ..TxnOptions::default() };
        let txn = self.kv.begin(options).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        let version = read_version(&*txn).await?;
        let known = [self.peek(), self.past.lock().clone()];
        if let Some(known) = known.into_iter().flatten().find(|own| Some(own.version()) == version)
        {
            return Ok(known);
        }
        let Some(loaded) = load(&*txn, ReadAt::Snapshot).await? else { return Ok(Arc::default()) };
        Ok(self.past.lock().insert(Arc::new(loaded)).clone())
    }

    /// Looks at the version now and loads what is newer.
    pub async fn refresh(&self) -> SqlResult<Arc<Catalog>> {
        let _one_at_a_time = self.loading.lock().await;
        self.look().await
    }

    /// The same, or what the replicas here have if leaders take longer than `patience`.
    pub(crate) async fn refresh_or_recall(&self, patience: Duration) -> Option<Arc<Catalog>> {
        if let Some(edge) = self.kv.edge() {
            if edge.is_connected() {
                // Whatever comes of it, the copy has the answer.
                let _ = tokio::time::timeout(patience, self.refresh()).await;
            }
            return self.follow_copy(edge).await.ok();
        }
        match tokio::time::timeout(patience, self.refresh()).await {
            Ok(Ok(newest)) => Some(newest),
            Ok(Err(_)) | Err(_) => self.recall().await,
        }
    }

    /// One at a time.
    async fn look(&self) -> SqlResult<Arc<Catalog>> {
        let version = self.kv.get(&persistence::version_key(), &ReadWish::default()).await?;
        let told = match &version {
            Some(PointRead { value: Some(version), .. }) => {
                persistence::decode_version(version)?.into()
            }
            _ => None,
        };
        if let (Some(edge), Some(read), Some(told)) = (self.kv.edge(), &version, told) {
            if self.follow_copy(edge).await?.version() < told {
                reach(edge, read.seen).await?;
            }
            let known = self.follow_copy(edge).await?;
            if known.version() == told {
                self.is_newest_at(read.at);
            }
            return Ok(known);
        }
        // In this order: `known` is at least as new as the catalog at `known_at`.
        let known_at = Timestamp(self.newest_at.load(Ordering::Acquire));
        let known = self.current.read().clone();
        let now = self.start.elapsed().as_millis() as u64;
        if let (Some(read), Some(told), Some(known)) = (&version, told, known) {
            let newest = match told > known.version() {
                true => load_changes(&*self.kv, &known, known_at, read.at).await?.map(Arc::new),
                false => Some(known),
            };
            if let Some(newest) = newest.filter(|newest| newest.version() >= told) {
                self.replace(newest.clone(), read.seen);
                self.is_newest_at(read.at);
                self.checked_at_ms.store(now, Ordering::Relaxed);
                return Ok(newest);
            }
        }
        let txn = self.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let snapshot = txn.begin_statement(StatementMode::Strong).await?;
        let catalog = match load(&*txn, ReadAt::Snapshot).await? {
            Some(catalog) => catalog,
            None => loop {
                // The founders' elections may cost it its locks.
                match self.bootstrap().await {
                    Err(error) if error.retryable => {}
                    written => break written?,
                }
            },
        };
        // Replicas need not have got further than to the change.
        let committed = version.filter(|_| told == Some(catalog.version())).map(|read| read.seen);
        self.replace(Arc::new(catalog), committed.unwrap_or(snapshot));
        self.is_newest_at(snapshot);
        self.checked_at_ms.store(now, Ordering::Relaxed);
        let current = self.current.read().clone();
        current.ok_or_else(|| SqlError::internal("the catalog was not installed"))
    }

    async fn first(self: &Arc<Self>) -> SqlResult<Arc<Catalog>> {
        if let Some(edge) = self.kv.edge() {
            return self.follow_copy(edge).await;
        }
        // It goes on by itself: it may have to write the first catalog.
        let cache = self.clone();
        let mut asking = tokio::spawn(async move { cache.refresh().await });
        let in_time = tokio::time::timeout(PATIENCE, &mut asking).await;
        if let Ok(Ok(Ok(loaded))) = in_time {
            self.copy.lock().take();
            return Ok(loaded);
        }
        if let Some(copied) = self.adopt_copy()? {
            return Ok(copied);
        }
        if let Some(recalled) = self.recall().await {
            // The replicas of tables may have got further before the node stopped, past a change that it has forgotten.
            self.copied_at.store(self.newest_at.load(Ordering::Acquire), Ordering::Release);
            return Ok(recalled);
        }
        let answer = match in_time {
            Ok(answer) => answer,
            Err(_) => asking.await,
        };
        answer.map_err(|error| SqlError::internal(error.to_string()))?
    }

    /// What the replicas here have, if that can be read. First as of a moment at which they serve all
    /// tables: one that is not closed as far as the newest catalog would seem too old for it.
    async fn recall(&self) -> Option<Arc<Catalog>> {
        for span in [Span::all(), persistence::span()] {
            if let Err(error) = self.read_here(span).await {
                tracing::debug!(
                    target: "sql::server::catalog_cache",
                    %error, "the catalog cannot be read here"
                );
            }
        }
        self.current.read().clone()
    }

    async fn read_here(&self, served: Span) -> SqlResult<()> {
        let options = TxnOptions { read_only: true, ..TxnOptions::default() };
        let txn = self.kv.begin(options).await?;
        let wish = ReadWish { level: ConsistencyLevel::Eventual, ..ReadWish::default() };
        let snapshot = txn.begin_statement(StatementMode::Read(&wish, &[served])).await?;
        let version = read_version(&*txn).await?;
        if self.peek().is_some_and(|known| Some(known.version()) == version) {
            self.is_newest_at(snapshot);
        } else if let Some(catalog) = load(&*txn, ReadAt::Snapshot).await? {
            self.install(Arc::new(catalog), snapshot);
        }
        Ok(())
    }

    /// Writes what a new cluster contains, unless another node was faster.
    async fn bootstrap(&self) -> SqlResult<Catalog> {
        let txn = self.kv.begin(TxnOptions::default()).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        let key = persistence::version_key();
        let locked = txn.lock(&[key], LockMode::Exclusive, WaitPolicy::Wait(None)).await?;
        if let [LockedValue::Locked { value: Some(_), .. }] = locked.as_slice() {
            let found = load(&*txn, ReadAt::Latest).await?;
            txn.rollback().await;
            return found.ok_or_else(|| SqlError::internal("a catalog version without a catalog"));
        }
        let first = bootstrap::catalog_with(match self.version.allows(Feature::LateSql) {
            true => FunctionResults::Corrected,
            false => FunctionResults::Released,
        });
        let writes = bootstrap::writes(&first);
        let keys: Vec<_> = writes.iter().map(|(key, _)| key.clone()).collect();
        txn.lock(&keys, LockMode::Exclusive, WaitPolicy::Wait(None)).await?;
        for (key, value) in writes {
            txn.put(key, value)?;
        }
        txn.commit().await?;
        for database in first.databases() {
            let start = core_domain::Key::group_start(database.group);
            if let Err(error) = self.kv.split_at(&start).await {
                tracing::warn!(
                    target: "sql::server::catalog_cache",
                    %error, database = database.name, "failed to split off a database's range"
                );
            }
        }
        Ok(first)
    }
}

async fn reach(edge: &dyn Edge, at: Timestamp) -> SqlResult<()> {
    let text = "this edge node's copy does not have the cluster's newest schema yet";
    match edge.reach(at, COPY_WAIT_MAX).await {
        true => Ok(()),
        false => Err(KvError::Behind(text.into()).into()),
    }
}

/// Makes this transaction the only one that changes the catalog; answers the catalog's version.
pub(super) async fn lock(txn: &dyn KvLocks, wait: WaitPolicy) -> SqlResult<u64> {
    let key = persistence::version_key();
    let locked = txn.lock(std::slice::from_ref(&key), LockMode::Exclusive, wait).await?;
    match locked.first() {
        Some(LockedValue::Locked { value: Some(value), .. }) => {
            Ok(persistence::decode_version(value)?)
        }
        Some(LockedValue::Locked { value: None, .. } | LockedValue::Skipped) | None => {
            Err(SqlError::internal("the catalog has no version"))
        }
    }
}

/// Everything under /system/catalog, as the transaction sees it.
pub async fn load(txn: &dyn KvReads, read_at: ReadAt) -> SqlResult<Option<Catalog>> {
    let mut span = Some(persistence::span());
    let mut pairs = Vec::new();
    while let Some(part) = span {
        let page = txn.scan(&part, ScanOptions { read_at, ..ScanOptions::default() }).await?;
        pairs.extend(page.rows);
        span = page.rest;
    }
    Catalog::load(pairs)
}

/// The catalog's version at the transaction's snapshot.
async fn read_version(txn: &dyn KvReads) -> SqlResult<Option<u64>> {
    let stored = txn.get(&persistence::version_key(), ReadAt::Snapshot).await?;
    stored.map(|stored| persistence::decode_version(&stored)).transpose()
}

/// The catalog at `upto`, from `known` and the records written after `after`. `None` if their history has been collected, or
/// does not lead from `known` one version at a time: after a recovery, `known` may have changes that the store has lost.
async fn load_changes(
    kv: &dyn KvStore,
    known: &Catalog,
    after: Timestamp,
    upto: Timestamp,
) -> SqlResult<Option<Catalog>> {
    let (mut records, mut steps) = (BTreeMap::new(), 0);
    let version_key = persistence::version_key();
    let mut rest = Some(Export::new(persistence::span(), Some(after), upto));
    while let Some(export) = rest {
        let page = match kv.export(export).await {
            Err(KvError::SnapshotTooOld { .. }) => return Ok(None),
            page => page?,
        };
        for version in Versions(page.versions) {
            // The newest version of a key comes first.
            let version = version?;
            if let Some(stored) = version.value.as_ref().filter(|_| version.key == version_key) {
                steps += u64::from(persistence::decode_version(stored)? > known.version());
            }
            records.entry(version.key).or_insert(version.value);
        }
        rest = page.rest;
    }
    let newest = records.get(&version_key).and_then(Option::as_deref);
    match newest.map(persistence::decode_version).transpose()? == Some(known.version() + steps) {
        true => Ok(Some(persistence::with_records(known, records)?)),
        false => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_process_cluster::Cluster;

    /// On a node that was started while it was cut off, and is not any more.
    #[tokio::test]
    async fn a_schema_that_only_replicas_know_is_looked_at_again_before_leaders_are_asked_by_it() {
        let kv: Arc<dyn KvStore> = Cluster::start(&[1]).await.kv(1);
        Arc::new(CatalogCache::new(kv.clone(), ClusterVersion::default())).current().await.unwrap();
        let cache = CatalogCache::new(kv.clone(), ClusterVersion::default());
        let version = cache.recall().await.expect("it is there").version();
        assert!(!cache.is_outdated());
        let other = kv.begin(TxnOptions::default()).await.unwrap();
        let key = persistence::version_key();
        let known = other.get(&key, ReadAt::Latest).await.unwrap().unwrap();
        other.lock(&[key.clone()], LockMode::Exclusive, WaitPolicy::Wait(None)).await.unwrap();
        other.put(key, known).unwrap();
        other.commit().await.unwrap();
        assert!(cache.is_outdated());
        cache.catch_up().await.unwrap();
        assert!(!cache.is_outdated());
        assert_eq!(cache.refresh().await.unwrap().version(), version);
    }
}
