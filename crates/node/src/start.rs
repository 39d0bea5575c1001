//! The steps of a node's start.
//!
//! ```text
//! identity (restart, found, or join) ▶ ranges and transactions ▶ placement ▶ gossip
//!     ▶ cluster record ▶ registration ▶ SQL server ▶ background work
//! ```
//!
//! A node that has been a member before waits for no other node, and serves what it has at once.

mod edge;

use crate::components::Components;
use crate::config::{Config, Parts};
use crate::decommission::Decommissions;
use crate::edges::{FORWARDED, SqlCentre};
use crate::identity::{self, Others, Saved};
use crate::key_usage::{KEY_USAGE_SERVICE, KeyUsageService};
use crate::range_checks::{CHECK_SERVICE, RangeChecker};
use crate::recovery::{RECOVERY_SERVICE, RecoveryService};
use crate::registry::{
    self, ClusterRecord, EDGE_JOIN_SERVICE, Founding, JOIN_SERVICE, JoinService, NodeRecord,
};
use crate::settings::Knobs;
use crate::upgrade::{Upgrade, VERSION_SERVICE, VersionService};
use crate::view::{
    MERGE_SERVICE, MergeService, SQL_SERVICE, SqlService, View, WORKER_SERVICE, WorkerService,
};
use crate::watch::watch;
use crate::{catalog_copy, joining, others, overload, required_encryption, runtime, twins};
use ::edge::Gateway;
use anyhow::{Context, Result, bail};
use cluster::formation::HELLO_SERVICE;
use cluster::{
    Events, Greeter, INCARNATIONS_PER_START, Identity, Member, Membership, Peer, Probe, discovery,
};
use core_domain::key::TABLE_PREFIX;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::services::Service;
use core_domain::time::{cluster_micros, machine_micros};
use core_domain::{EventBus, Feature, Key, KvStore, LocalEvents, NodeId, NodeState, RangeId, Span};
use futures::future::BoxFuture;
use placement::Attraction;
use query::{CLOSE_INTERVAL, TxnCoordinator};
use replication::{ApplyBacklog, LogDelay, NoTrace, SYSTEM_RANGE, Store, Tuning};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use transactions::clock::ClusterClock;
use transactions::{Evaluator, HintDisk};

/// Everything that is no system key, until databases split it.
const TABLES_RANGE: RangeId = RangeId(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const PLAN_CACHE_ENTRIES_MAX: usize = 4096;

impl Components {
    /// Starts a node. Call it on the node's [`Runtime`](crate::Runtime), and drop that runtime if this fails or is cancelled.
    ///
    /// # Errors
    /// Of the disk; another copy of the node is running; the configuration does not fit the cluster.
    pub fn start(parts: Parts, config: Config) -> BoxFuture<'static, Result<Self>> {
        Box::pin(Self::take_steps(parts, config))
    }

    async fn take_steps(parts: Parts, config: Config) -> Result<Self> {
        let mut startup = Startup::identify(parts, config).await?;
        if startup.saved.is_edge {
            return Box::pin(startup.start_as_edge()).await;
        }
        let kv = startup.open_kv().await?;
        startup.start_placement(&kv)?;
        kv.coordinator.close_timestamps(CLOSE_INTERVAL);
        kv.coordinator.take_provisional_writes(startup.saved.incarnation)?;
        let membership = startup.start_gossip(&kv);
        startup.bootstrap_ranges(&kv.store).await?;

        let record = startup.cluster_record(&kv).await?;
        startup.adopt_cluster(&record)?;
        startup.admit_new_nodes(&kv, &record);
        startup.register(&kv, &membership).await;
        let decommissions = Decommissions::start(
            kv.store.clone(),
            kv.coordinator.clone(),
            membership.clone(),
            startup.parts.transport.clone(),
        );
        let events = startup.start_events(&kv, &membership);

        kv.cluster_clock.settle().await;
        let server = startup.start_sql(&kv, &membership, &record, events);
        crate::heard_role::recall(&server, &**kv.store.engine())?;
        catalog_copy::start(&server, kv.coordinator.clone(), kv.store.clone());
        startup.complete_membership(&server, &record).await?;
        startup.follow_settings(&server);
        startup.start_background_work(&kv, &server, decommissions.clone());
        startup.start_recovery_and_upgrades(&kv, &membership, &server, decommissions).await;
        startup.serve_edges(&kv, &membership, &server);
        Ok(startup.into_components(kv, membership, server, &record))
    }
}

/// What the steps share, once the node has an identity.
struct Startup {
    parts: Parts,
    config: Config,
    knobs: Knobs,
    saved: Saved,
    /// The cluster's record, if this node has completed a start before.
    saved_record: Option<ClusterRecord>,
    others: Others,
    password: Option<String>,
    greeter: Arc<Greeter>,
    /// The addresses that `config.join` stands for, without this node's.
    join: Vec<String>,
    /// Set when gossip starts. The list of peers is needed before that.
    membership: Arc<OnceLock<Arc<Membership>>>,
    /// Whether the registry has this node's current addresses.
    is_registered: Arc<AtomicBool>,
    /// The number of the last recovery from a lost majority.
    recovery: Arc<AtomicU64>,
}

/// The layers below SQL.
struct KvLayers {
    store: Arc<Store>,
    evaluator: Arc<Evaluator>,
    cluster_clock: Arc<ClusterClock>,
    coordinator: Arc<TxnCoordinator>,
    checker: Arc<RangeChecker>,
}

impl KvLayers {
    fn report_heartbeats_to(&self, membership: &Arc<Membership>) {
        let gossip = membership.clone();
        self.coordinator.report_heartbeats(move |node, is_slow| gossip.heard_health(node, is_slow));
    }
}

impl Startup {
    /// Loads the node's identity, or founds or joins a cluster to get one, and records this start.
    async fn identify(parts: Parts, mut config: Config) -> Result<Self> {
        let (engine, transport) = (&*parts.engine, &*parts.transport);
        config.settings.saved = identity::load_settings(engine)?;
        let saved_record = identity::load_cluster(engine)?;
        config
            .settings
            .defaults
            .extend(saved_record.iter().flat_map(|record| record.founding.defaults()));
        let knobs = Knobs::new(&config.settings, parts.host.clone());
        overload::start(&parts.engine, knobs.write_throttle_threshold.clone());
        let password = match config.initial_password.clone() {
            // A member needs it no more, so its file may be gone.
            password if saved_record.is_some() => password.and_then(std::result::Result::ok),
            password => password.transpose().map_err(anyhow::Error::msg)?,
        };

        let greeter = Greeter::new(Vec::new(), None);
        let (mut saved, mut join) =
            joining::take_identity(&config, engine, transport, &greeter, parts.host.encrypts())
                .await?;
        let advertised = [transport.local_address().to_owned()];
        let own = discovery::resolve(&advertised).await.addresses;
        join.retain(|address| !own.contains(address));
        let mut others = identity::load_others(engine)?;
        // An address of an edge node's `--join` may lead to any node.
        if !saved.is_edge {
            others::recall(transport, &saved.identity, &others);
        }
        // Before anything is served: a node of another cluster may have had this address.
        transport.belongs_to(&saved.identity);
        if !saved.is_edge {
            twins::refuse_second(transport, &greeter, &saved.identity, &others).await?;
        }
        let previous = saved.incarnation;
        (saved.incarnation, others.starts) =
            count_start(saved.incarnation.max(others.starts), unix_seconds());
        identity::save(engine, &saved)?;
        identity::save_others(engine, &others)?;
        HintDisk(parts.engine.clone()).carry_over(previous, saved.incarnation)?;

        Ok(Self {
            recovery: Arc::new(AtomicU64::new(saved.identity.recovery)),
            membership: Arc::default(),
            is_registered: Arc::default(),
            parts,
            config,
            knobs,
            saved,
            saved_record,
            others,
            password,
            greeter,
            join,
        })
    }

    fn node(&self) -> NodeId {
        self.saved.identity.node
    }

    /// Opens the replicas in the engine, and starts to evaluate and coordinate transactions.
    async fn open_kv(&self) -> Result<KvLayers> {
        let Parts { transport, engine, clock, .. } = &self.parts;
        let evaluator = Evaluator::new(engine.clone(), clock.clone());
        let tuning = Tuning {
            accept_data_loss: self.config.accept_data_loss,
            snapshot_bytes_per_second: self.knobs.snapshot_bytes_per_second.clone(),
            ..self.config.raft.clone()
        };
        let opening = Store::open(
            engine.clone(),
            self.node(),
            transport.clone(),
            evaluator.clone(),
            Arc::new(NoTrace),
            tuning,
        );
        let store = opening.await?;
        let stopped = store.clone();
        runtime::on_shutdown(move || stopped.stop_threads());

        let peers = self.peer_list();
        // An edge node gets the time from its gateway.
        let clocks = if self.saved.is_edge { Arc::new(Vec::new) } else { peers.clone() };
        let cluster_clock = evaluator.start_cluster_clock(&store, transport.clone(), clocks);
        let coordinator = TxnCoordinator::start(
            store.clone(),
            evaluator.clone(),
            transport.clone(),
            peers,
            self.knobs.sending.clone(),
        );
        let checker = Arc::new(RangeChecker { store: store.clone(), kv: coordinator.clone() });
        Ok(KvLayers { store, evaluator, cluster_clock, coordinator, checker })
    }

    /// Nodes to ask for ranges: the members, and until this node is registered also the founders and the join list.
    fn peer_list(&self) -> query::PeerList {
        let (membership, is_registered) = (self.membership.clone(), self.is_registered.clone());
        let founders = founders(&self.saved.identity).into_iter();
        let mut listed: Vec<Peer> = founders.map(|(node, at)| Peer::new(node, at)).collect();
        let unknown = self.join.iter().filter(|at| !self.saved.identity.founders.contains(at));
        listed.extend(unknown.map(|address| Peer::new(NodeId(0), address.clone())));
        Arc::new(move || {
            let mut peers = membership.get().map(|gossip| gossip.peers()).unwrap_or_default();
            if !is_registered.load(Ordering::Acquire) {
                // A member may be listed under another address than it advertises, and must not count twice.
                let is_new = |listed: &&Peer| {
                    let is_other =
                        |peer: &Peer| peer.address != listed.address && peer.node != listed.node;
                    peers.iter().all(is_other) && (listed.node != NodeId(0) || peers.len() <= 1)
                };
                let new: Vec<Peer> = listed.iter().filter(is_new).cloned().collect();
                peers.extend(new);
            }
            peers
        })
    }

    /// Starts garbage collection, and the placement of leaders and replicas.
    fn start_placement(&self, kv: &KvLayers) -> Result<()> {
        let (knobs, host, placement) = (&self.knobs, &self.parts.host, kv.coordinator.placement());
        placement.gc.collect_garbage(knobs.garbage.clone());
        let mut probes: Vec<Box<dyn Probe>> = vec![
            Box::new(LogDelay { store: kv.store.clone(), delay_max: knobs.log_delay_max.clone() }),
            Box::new(ApplyBacklog {
                store: kv.store.clone(),
                entries_max: knobs.apply_backlog_max.clone(),
            }),
        ];
        probes.extend(
            host.start_probes(knobs.memory_free_min.clone(), knobs.stalled_share_max.clone())?,
        );
        placement.leaders.place_leaders(Attraction::default(), probes);
        placement.place_replicas(knobs.placement.clone());
        tokio::spawn(crate::placement::full_disk::watch(
            kv.coordinator.clone(),
            self.parts.engine.clone(),
        ));
        Ok(())
    }

    fn addresses(&self) -> NodeRecord {
        NodeRecord {
            address: self.parts.transport.local_address().to_owned(),
            sql_address: self.config.sql_address.clone(),
            http_address: self.config.http_address.clone(),
        }
    }

    fn member(&self) -> Member {
        let NodeRecord { address, sql_address, http_address } = self.addresses();
        Member {
            node: self.node(),
            address,
            sql_address,
            http_address,
            locality: self.config.locality.clone(),
            state: NodeState::Joining,
            incarnation: match is_planted(PlantedBug::WipedNodeStaysUnseen) {
                true => self.saved.incarnation,
                false => self.others.starts,
            } * INCARNATIONS_PER_START,
        }
    }

    fn start_gossip(&self, kv: &KvLayers) -> Arc<Membership> {
        let (transport, founders) = (&self.parts.transport, &self.saved.identity.founders);
        let mut seeds =
            [&founders[..], &self.join, &self.config.join, &self.others.addresses].concat();
        seeds.sort_unstable();
        seeds.dedup();
        let membership = Membership::start(
            self.member(),
            seeds,
            transport.clone(),
            self.parts.clock.clone(),
            self.knobs.phi_threshold.clone(),
        );
        tokio::spawn(others::follow(
            kv.store.clone(),
            membership.clone(),
            transport.clone(),
            founders.len(),
            self.others.clone(),
        ));
        tokio::spawn(twins::watch(
            transport.clone(),
            self.greeter.clone(),
            membership.clone(),
            self.parts.host.clone(),
        ));
        self.membership.get_or_init(|| membership).clone()
    }

    /// A founder creates its replicas of the first ranges, at its first start only.
    async fn bootstrap_ranges(&mut self, store: &Arc<Store>) -> Result<()> {
        if self.saved.founded {
            return Ok(());
        }
        let founders = founders(&self.saved.identity);
        let tables = Key::from(vec![TABLE_PREFIX]);
        let ranges = [
            (SYSTEM_RANGE, Span::new(Key::MIN, tables.clone())),
            (TABLES_RANGE, Span::new(tables, Key::MIN)),
        ];
        // Several founders agree on the cluster's id once it has a leader.
        let created = match founders.len() > 1 && self.saved.identity.cluster.is_some() {
            true => store.bootstrap_late(&founders, &ranges).await,
            false => store.bootstrap(&founders, &ranges).await,
        };
        created.context("bootstrapping the first ranges")?;
        self.saved.founded = true;
        identity::save(&*self.parts.engine, &self.saved)
    }

    /// The saved record, or else the one in the system range. It waits for a majority for as long as that takes.
    async fn cluster_record(&self, kv: &KvLayers) -> Result<ClusterRecord> {
        const STEP: &str = "reading the cluster's record";
        if let Some(record) = &self.saved_record {
            return Ok(record.clone());
        }
        let founding = Founding {
            has_credentials: self.config.has_credentials,
            has_password: self.password.is_some(),
            follows_postgresql_18: true,
            has_keys: self.parts.host.encrypts()
                && self.config.binary_version >= Feature::RequiredEncryption.since(),
        };
        let (own, version) = (&self.saved.identity, self.config.binary_version);
        loop {
            match registry::cluster_record(&*kv.coordinator, own, founding, version).await {
                Err(error) if registry::is_unavailable(&error) => {
                    tracing::warn!("{STEP}: waiting for a majority of the cluster: {error:#}");
                }
                outcome => return outcome.context(STEP),
            }
        }
    }

    /// Takes on the cluster's id and version.
    fn adopt_cluster(&mut self, record: &ClusterRecord) -> Result<()> {
        let Parts { transport, engine, .. } = &self.parts;
        let has_password = record.founding.has_password;
        if self.password.is_some() && !has_password && self.config.requires_passwords.is_none() {
            bail!(
                "this cluster was founded without an initial password, and takes none now. Start the node without it, \
                 set a password with ALTER ROLE, and then start it with --auth scram-sha-256"
            );
        }
        let version = transport.cluster_version().clone();
        version.raise(record.version).map_err(anyhow::Error::msg)?;
        transport
            .register(VERSION_SERVICE, Arc::new(VersionService { node: self.node(), version }));
        self.saved.identity.cluster = Some(record.cluster);
        transport.belongs_to(&self.saved.identity);
        identity::save(&**engine, &self.saved)?;
        if self.saved_record.is_none() {
            self.config.settings.defaults.extend(record.founding.defaults());
        }
        Ok(())
    }

    /// Answers other nodes as a member from now on.
    fn admit_new_nodes(&self, kv: &KvLayers, record: &ClusterRecord) {
        let Parts { transport, engine, .. } = &self.parts;
        self.greeter.set_identity(self.saved.identity.clone());
        self.greeter.set_history(identity::history_reader(engine));
        transport.register(HELLO_SERVICE, self.greeter.clone());
        let join_service = Arc::new(JoinService {
            recovery: self.recovery.clone(),
            kv: kv.coordinator.clone(),
            record: record.clone(),
            admits_new_nodes: !self.requires_passwords(record)
                || self.config.has_credentials
                || self.config.is_insecure,
            settings: self.config.settings.clone(),
            version: transport.cluster_version().clone(),
            refused: Default::default(),
        });
        transport.register(JOIN_SERVICE, join_service.clone());
        transport.register(EDGE_JOIN_SERVICE, join_service);
    }

    fn requires_passwords(&self, record: &ClusterRecord) -> bool {
        let has_password = self.config.initial_password.is_some() || record.founding.has_password;
        self.config.requires_passwords.unwrap_or(has_password)
    }

    /// Writes this node's addresses into the registry. Only a new member waits for that.
    async fn register(&self, kv: &KvLayers, membership: &Arc<Membership>) {
        kv.report_heartbeats_to(membership);
        let registering = register_addresses(
            kv.coordinator.clone(),
            self.node(),
            self.addresses(),
            self.is_registered.clone(),
            membership.clone(),
        );
        if self.saved_record.is_some() {
            tokio::spawn(registering);
        } else {
            registering.await;
        }
    }

    fn start_events(&self, kv: &KvLayers, membership: &Arc<Membership>) -> Arc<dyn EventBus> {
        let events = self.start_event_bus(membership);
        let (store, evaluator) = (kv.store.clone(), kv.evaluator.clone());
        tokio::spawn(watch(self.node(), membership.clone(), store, evaluator, events.clone()));
        events
    }

    fn start_event_bus(&self, membership: &Arc<Membership>) -> Arc<dyn EventBus> {
        let (node, transport) = (self.node(), &self.parts.transport);
        let (gossip, own) = (membership.clone(), transport.local_address().to_owned());
        // Nodes that seem dead are included, because they may be restarting.
        let recipients: cluster::events::Others = Arc::new(move || {
            let mut peers = gossip.peers();
            peers.retain(|peer| peer.state != NodeState::Decommissioned);
            Peer::others(&peers, &own)
        });
        let local = LocalEvents::new(node, self.parts.clock.clone());
        Events::start(local, transport.clone(), recipients)
    }

    fn start_sql(
        &self,
        kv: &KvLayers,
        membership: &Arc<Membership>,
        record: &ClusterRecord,
        events: Arc<dyn EventBus>,
    ) -> Arc<sql::Server> {
        let view = View {
            clock: kv.cluster_clock.clone(),
            recovery: self.recovery.clone(),
            checker: kv.checker.clone(),
            node: self.node(),
            membership: membership.clone(),
            transport: self.parts.transport.clone(),
            store: kv.store.clone(),
            started: cluster_micros(),
        };
        let config = sql::ServerConfig {
            node: self.node(),
            cluster: record.cluster,
            token_key: record.token_key,
            cluster_view: Arc::new(view),
            events,
            plan_cache_entries_max: PLAN_CACHE_ENTRIES_MAX,
            settings: self.config.settings.clone(),
            query_bytes_max: self.config.query_bytes_max,
            transaction_bytes_max: self.config.transaction_bytes_max,
            spill: self.parts.host.prepare_spill_space(),
            traces: self.config.traces.clone(),
            bucket: self.parts.host.bucket(),
            keys: self.parts.host.keys(),
            dialer: self.parts.host.dialer(),
        };
        sql::start(kv.coordinator.clone(), config)
    }

    /// Sets the initial password, and saves what a new member needs to start without the cluster next time.
    async fn complete_membership(
        &self,
        server: &Arc<sql::Server>,
        record: &ClusterRecord,
    ) -> Result<()> {
        let engine = &self.parts.engine;
        if self.saved_record.is_none() {
            load_settings_and_set_password(server, self.password.as_deref()).await?;
            if !self.parts.host.encrypts() {
                required_encryption::permit_plain(&server.system_settings().borrow())?;
            }
            identity::save_settings(&**engine, server.system_settings().borrow().cluster())?;
            // Last: with this record the node starts without asking the cluster. And a founder that is not registered could
            // take its position twice.
            identity::save_cluster(&**engine, record)?;
        } else if let Some(password) = self.password.clone() {
            let server = server.clone();
            tokio::spawn(
                async move { load_settings_and_set_password(&server, Some(&password)).await },
            );
        }
        identity::flush(engine).await;
        Ok(())
    }

    /// Keeps the layers below SQL supplied with the cluster's settings and placement rules.
    fn follow_settings(&self, server: &Arc<sql::Server>) {
        Service::ClusterMetadata.spawn(|tracker| {
            crate::placement::follow_rules(
                Arc::downgrade(server),
                self.is_registered.clone(),
                self.knobs.placement.rules.clone(),
                tracker,
            )
        });
        self.obey_settings(server);
    }

    fn obey_settings(&self, server: &Arc<sql::Server>) {
        let mut changes = server.system_settings();
        // The server may have read newer ones already.
        changes.mark_changed();
        tokio::spawn(self.knobs.clone().follow(changes, self.parts.engine.clone()));
    }

    fn answer_for_sql(&self, server: &Arc<sql::Server>) {
        let transport = &self.parts.transport;
        transport.register(SQL_SERVICE, Arc::new(SqlService(server.clone())));
        transport.register(WORKER_SERVICE, Arc::new(WorkerService(server.clone())));
        let key_usage = KeyUsageService { node: self.node(), host: self.parts.host.clone() };
        transport.register(KEY_USAGE_SERVICE, Arc::new(key_usage));
    }

    fn serve_edges(&self, kv: &KvLayers, membership: &Arc<Membership>, server: &Arc<sql::Server>) {
        let gateway = Gateway {
            node: self.node(),
            kv: kv.coordinator.clone(),
            transport: self.parts.transport.clone(),
            membership: membership.clone(),
            clock: kv.cluster_clock.clone(),
            centre: Box::new(SqlCentre(server.clone())),
            forwarded: FORWARDED,
        };
        let merges = MergeService(sql::EdgeMerges::new(server.clone()));
        self.parts.transport.register(MERGE_SERVICE, Arc::new(merges));
        gateway.serve();
    }

    fn start_background_work(
        &self,
        kv: &KvLayers,
        server: &Arc<sql::Server>,
        decommissions: Arc<Decommissions>,
    ) {
        let transport = &self.parts.transport;
        self.answer_for_sql(server);
        server.learn_table_locks();
        sql::drain_hand_off(server);
        server.start_jobs();
        server.start_reclaiming();
        server.forget_earlier_listeners();
        kv.store.start_repairs();
        Service::ClusterMetadata.spawn(|tracker| {
            registry::replacements::follow(decommissions, server.clone(), tracker)
        });
        transport.register(CHECK_SERVICE, kv.checker.clone());
        Service::RangeChecks
            .spawn(|tracker| kv.checker.clone().check_in_turn(server.system_settings(), tracker));
    }

    async fn start_recovery_and_upgrades(
        &self,
        kv: &KvLayers,
        membership: &Arc<Membership>,
        server: &Arc<sql::Server>,
        decommissions: Arc<Decommissions>,
    ) {
        let transport = &self.parts.transport;
        let recovery = RecoveryService {
            store: kv.store.clone(),
            coordinator: kv.coordinator.clone(),
            membership: membership.clone(),
            transport: transport.clone(),
            server: server.clone(),
            recovery: self.recovery.clone(),
        };
        transport.register(RECOVERY_SERVICE, Arc::new(recovery));
        let upgrade = Upgrade {
            decommissions,
            kv: kv.coordinator.clone(),
            store: kv.store.clone(),
            transport: transport.clone(),
            membership: membership.clone(),
            server: server.clone(),
        };
        upgrade.start().await;
    }

    fn into_components(
        self,
        kv: KvLayers,
        membership: Arc<Membership>,
        server: Arc<sql::Server>,
        record: &ClusterRecord,
    ) -> Components {
        let requires_passwords = self.requires_passwords(record);
        let KvLayers { store, evaluator, coordinator, .. } = kv;
        let Parts { transport, host, engine, .. } = self.parts;
        crate::saved_plans::start(server.monitor.plans.clone(), engine, evaluator.clone());
        Components {
            identity: self.saved.identity,
            store,
            evaluator,
            coordinator,
            membership,
            server,
            transport,
            host,
            requires_passwords,
        }
    }
}

fn founders(identity: &Identity) -> Vec<(NodeId, String)> {
    (1..).map(NodeId).zip(identity.founders.iter().cloned()).collect()
}

/// The incarnation of this start, and the count of starts that gossip announces. `last` is the higher of the two before.
///
/// Provisional writes are numbered by incarnation, so none may be used twice. A directory that is an older copy has forgotten the
/// latest ones; the clock, if it is right, keeps above them. Gossip goes by the clock even at the first start, because the node that
/// had this address before did.
fn count_start(last: u64, unix_seconds: u64) -> (u64, u64) {
    let starts = unix_seconds.max(last + 1);
    (if last == 0 { 1 } else { starts }, starts)
}

fn unix_seconds() -> u64 {
    machine_micros().cast_unsigned() / 1_000_000
}

/// Retries until it succeeds, and then gives gossip the other nodes' addresses.
async fn register_addresses(
    kv: Arc<dyn KvStore>,
    node: NodeId,
    addresses: NodeRecord,
    is_registered: Arc<AtomicBool>,
    membership: Arc<Membership>,
) {
    while let Err(error) = registry::register(&*kv, node, &addresses).await {
        tracing::warn!("failed to register this node's addresses: will retry: {error:#}");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    match registry::addresses(&*kv).await {
        Ok(addresses) => membership.look_for(addresses.into_values().collect()),
        Err(error) => tracing::warn!(
            "failed to read the other nodes' addresses: relying on gossip: {error:#}"
        ),
    }
    is_registered.store(true, Ordering::Release);
}

/// Without the cluster's settings, a new member could take privileges for open.
async fn load_settings_and_set_password(
    server: &Arc<sql::Server>,
    password: Option<&str>,
) -> Result<()> {
    loop {
        let attempt = async {
            server.reload_settings().await?;
            match password {
                Some(password) => server.set_initial_password(password).await,
                None => Ok(true),
            }
        };
        match attempt.await {
            Ok(true) => return Ok(()),
            Ok(false) => {
                tracing::warn!(
                    "the initial password is ignored, because the cluster has been used: set one with ALTER ROLE, on a node with --auth trust if need be"
                );
                return Ok(());
            }
            Err(error) if matches!(error.sqlstate.get(..2), Some("08" | "40" | "58")) => {
                tracing::warn!(%error, "waiting for a majority of the cluster");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(error) => {
                bail!("reading the cluster's settings or setting the initial password: {error}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::count_start;

    #[test]
    fn every_start_outranks_the_last_within_a_second_and_after_the_clock_went_back() {
        assert_eq!(count_start(0, 1000), (1, 1000));
        assert_eq!(count_start(1000, 1000), (1001, 1001));
        assert_eq!(count_start(1001, 500), (1002, 1002));
        assert_eq!(count_start(1002, 2000), (2000, 2000));
    }
}
