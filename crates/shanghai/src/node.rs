//! One node: from an empty directory to SQL, and back to a clean end.
//!
//! ```text
//! engine ▶ rpc port ▶ identity (restart, found, or join) ▶ ranges ▶ transactions
//!        ▶ cluster record ▶ membership, placement ▶ SQL port, HTTP port ▶ … ▶ SIGTERM: drain
//! ```
//!
//! A node that has been a member before waits for nobody: what it has it serves at once.

use crate::budget::Budget;
use crate::config::Config;
use crate::credentials::{self, Credentials};
use crate::data_dir;
use crate::decommission::Decommissions;
use crate::health_sources;
use crate::identity::{self, Saved};
use crate::joining::take_identity;
use crate::others;
use crate::range_checks::{CHECK_SERVICE, RangeChecker};
use crate::recover::{RECOVERY_SERVICE, RecoveryService};
use crate::registry::{self, Founding, JOIN_SERVICE, JoinService, NodeRecord};
use crate::settings::{self, Knobs};
use crate::shutdown::{self, Signals};
use crate::twins;
use crate::upgrade::{Upgrade, VERSION_SERVICE, VersionService};
use crate::view::{SQL_SERVICE, SqlService, View};
use crate::watch::watch;
use admin::logging::LogFilter;
use anyhow::{Context, Result};
use cluster::formation::HELLO_SERVICE;
use cluster::{
    BoundedListener, Events, Greeter, GrpcTransport, INCARNATIONS_PER_START, Identity, Member,
    Membership, Memory, Peer, Probe, Stalls, Transport, discovery,
};
use core_domain::key::TABLE_PREFIX;
use core_domain::{
    ClusterVersion, EventBus, Key, KvStore, LocalEvents, NodeId, NodeState, RangeId, Span,
    SystemClock,
};
use placement::Attraction;
use query::{CLOSE_INTERVAL, TxnCoordinator};
use replication::{ApplyBacklog, LogDelay, NoTrace, SYSTEM_RANGE, Store, Tuning};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use storage::Engine;
use tokio::net::TcpListener;
use transactions::Evaluator;
use wire::{Authentication, CancellationToken, Drain};

/// Everything that is no system key, until databases split it.
const TABLES_RANGE: RangeId = RangeId(2);
const REGISTERING_INTERVAL: Duration = Duration::from_secs(1);
const PLAN_CACHE_ENTRIES_MAX: usize = 4096;

/// Runs a node until it is told to stop.
///
/// # Errors
/// Whatever keeps it from starting or from ending cleanly.
pub async fn run(config: Config, log_filter: LogFilter) -> Result<()> {
    let budget = Budget::of_this_process()?;
    let (engine, version) =
        data_dir::open(&config, &budget.engine_options()).map_err(data_dir::advise)?;
    let engine = Arc::new(storage::CachedEngine::with_row_cache(engine, budget.memory.row_cache));
    serve(&config, &budget, engine.clone(), version, log_filter).await.map_err(data_dir::advise)?;
    engine.inner().close();
    tracing::info!("stopped");
    Ok(())
}

async fn serve(
    config: &Config,
    budget: &Budget,
    engine: Arc<dyn Engine>,
    version: ClusterVersion,
    log_filter: LogFilter,
) -> Result<()> {
    // All ports are taken before anything is promised to anybody.
    let rpc_listener = bind("--rpc-addr", config.rpc_addr).await?;
    let mut sql_listener = wire::Listeners::from(bind("--sql-addr", config.sql_addr).await?);
    if let Some(directory) = &config.socket_dir {
        sql_listener
            .listen_in(directory)
            .with_context(|| format!("--socket-dir {}", directory.display()))?;
    }
    let http_listener = bind("--http-addr", config.http_addr).await?;
    let rpc_listener = BoundedListener::new(rpc_listener, budget.descriptors.peers);
    let http_listener = BoundedListener::new(http_listener, budget.descriptors.http);
    let stop = CancellationToken::new();
    let credentials = Credentials::load(config)?;
    credentials.reload_on_hangup()?;
    let transport =
        GrpcTransport::with_tls(config.advertise_addr.clone(), credentials.node.clone(), version);
    let rpc = {
        let (transport, stop) = (transport.clone(), stop.clone());
        tokio::spawn(async move { transport.serve(rpc_listener, stop.cancelled_owned()).await })
    };

    let watched = admin::http::Watched::new(config.require_tls);
    let exporter = admin::otlp::Exporter::from_environment().map_err(anyhow::Error::msg)?;
    let traces = exporter.as_ref().map(admin::otlp::Exporter::sink);
    let drain = Drain::default();
    let http = tokio::spawn(admin::http::serve(
        http_listener,
        credentials.server.clone(),
        watched.clone(),
        stop.clone().cancelled_owned(),
    ));
    let mut signals = Signals::listen()?;
    let started = tokio::select! {
        started = Started::new(config, budget, engine.clone(), transport.clone(), log_filter, traces) => started?,
        never = wire::turn_everybody_away(&sql_listener, &credentials.server) => match never {},
        _ = signals.next() => {
            tracing::info!("stopped while waiting for a cluster");
            return Ok(());
        }
    };
    watched.start(
        admin::Node {
            store: started.store.clone(),
            evaluator: started.evaluator.clone(),
            coordinator: started.coordinator.clone(),
            membership: started.membership.clone(),
            rivals: health_sources::rivals(
                transport.clone(),
                engine.clone(),
                started.identity.clone(),
                config,
            ),
            roster: health_sources::roster_reader(
                started.coordinator.clone(),
                engine.clone(),
                transport.cluster_version().clone(),
            ),
            causes: health_sources::causes,
            transport,
            server: started.server.clone(),
            data_dir: config.data_dir.clone(),
        },
        started.authentication == Authentication::Scram,
    );
    let sql = tokio::spawn(wire::serve(
        sql_listener,
        started.server.clone(),
        wire::WireConfig {
            authentication: started.authentication,
            tls: Some(credentials.server),
            require_tls: config.require_tls,
            connections_max: budget.descriptors.clients_max,
            ..wire::WireConfig::default()
        },
        drain.clone(),
    ));
    started.membership.declare(match identity::is_decommissioned(&*engine)? {
        true => NodeState::Decommissioned,
        false => NodeState::Live,
    });
    announce(config, &started);

    let mode = signals.next().await;
    watched.begin_drain();
    if !identity::is_decommissioned(&*engine)? {
        started.membership.declare(NodeState::Draining);
    }
    let draining = shutdown::Node {
        id: started.identity.node,
        server: &started.server,
        coordinator: &started.coordinator,
        evaluator: &started.evaluator,
        membership: &started.membership,
    };
    shutdown::drain_node(&draining, mode, signals, &drain, sql).await?;
    started.membership.leave().await;
    others::save(&*engine, &started.membership, &started.identity)?;
    started.store.shutdown().await;
    if let Some(exporter) = exporter {
        exporter.flush().await;
    }
    stop.cancel();
    // Peers keep their connections open: they are not waited for.
    rpc.abort();
    http.abort();
    Ok(())
}

/// Asks again for as long as the cluster has no majority: the others may come much later.
async fn patiently<T, F>(what: &'static str, ask: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    loop {
        match ask().await {
            Err(error) if registry::is_unavailable(&error) => {
                tracing::warn!("{what}: waiting for a majority of the cluster: {error:#}");
            }
            outcome => return outcome.context(what),
        }
    }
}

/// What runs behind the ports.
struct Started {
    identity: Identity,
    store: Arc<Store>,
    evaluator: Arc<Evaluator>,
    coordinator: Arc<TxnCoordinator>,
    membership: Arc<Membership>,
    server: Arc<sql::Server>,
    authentication: Authentication,
}

impl Started {
    async fn new(
        config: &Config,
        budget: &Budget,
        engine: Arc<dyn Engine>,
        transport: Arc<GrpcTransport>,
        log_filter: LogFilter,
        traces: Option<sql::TraceSink>,
    ) -> Result<Self> {
        let mut settings = settings::at_start(config, budget, &*engine)?;
        let knobs = Knobs::new(&settings, log_filter, config.data_dir.clone());
        crate::overload::start(&engine, knobs.write_throttle_threshold.clone());
        let known = identity::load_cluster(&*engine)?;
        let is_known = known.is_some();
        // A member needs it no more, so its file may be gone.
        let password = config.initial_password.as_ref().map(credentials::initial_password);
        let password =
            if is_known { password.and_then(Result::ok) } else { password.transpose()? };
        let greeter = Greeter::new(Vec::new(), None);
        let (mut saved, mut join) = take_identity(config, &*engine, &transport, &greeter).await?;
        let own = discovery::resolve(std::slice::from_ref(&config.advertise_addr)).await.addresses;
        join.retain(|address| !own.contains(address));
        let others = identity::load_others(&*engine)?;
        others::recall(&transport, &saved.identity, &others);
        // Before anything is served: where this node listens, one of another cluster may have listened.
        transport.belongs_to(&saved.identity);
        twins::refuse_second(&*transport, &greeter, &saved.identity, &others).await?;
        saved.incarnation = next_incarnation(saved.incarnation.max(others.starts));
        identity::save(&*engine, &saved)?;
        let node = saved.identity.node;

        let clock = Arc::new(SystemClock::default());
        let evaluator = Evaluator::new(engine.clone(), clock.clone());
        let store = Store::open(
            engine.clone(),
            node,
            transport.clone(),
            evaluator.clone(),
            Arc::new(NoTrace),
            Tuning {
                accept_data_loss: config.accept_data_loss,
                snapshot_bytes_per_second: knobs.snapshot_bytes_per_second.clone(),
                ..Tuning::default()
            },
        )
        .await?;
        let (known_members, registered) = (Arc::new(OnceLock::new()), Arc::<AtomicBool>::default());
        let peers = peers(known_members.clone(), registered.clone(), &saved.identity, &join);
        let cluster_clock = evaluator.start_cluster_clock(&store, transport.clone(), peers.clone());
        let coordinator = TxnCoordinator::start(
            store.clone(),
            evaluator.clone(),
            transport.clone(),
            peers,
            knobs.sending.clone(),
        );
        coordinator.placement().gc.collect_garbage(knobs.garbage.clone());
        let probes: Vec<Box<dyn Probe>> = vec![
            Box::new(LogDelay { store: store.clone(), delay_max: knobs.log_delay_max.clone() }),
            Box::new(ApplyBacklog {
                store: store.clone(),
                entries_max: knobs.apply_backlog_max.clone(),
            }),
            Box::new(Memory { free_min: knobs.memory_free_min.clone() }),
            Box::new(Stalls::watch(knobs.stalled_share_max.clone())?),
        ];
        coordinator.placement().leaders.place_leaders(Attraction::default(), probes);
        coordinator.placement().place_replicas(knobs.placement.clone());
        tokio::spawn(crate::placement::full_disk::watch(
            coordinator.clone(),
            config.data_dir.clone(),
        ));
        coordinator.close_timestamps(CLOSE_INTERVAL);
        coordinator.take_provisional_writes(saved.incarnation)?;
        let kv: Arc<dyn KvStore> = coordinator.clone();
        let me = NodeRecord {
            address: config.advertise_addr.clone(),
            sql_address: config.public_address(config.sql_addr),
            http_address: config.public_address(config.http_addr),
        };
        let member = Member {
            node,
            address: me.address.clone(),
            sql_address: me.sql_address.clone(),
            http_address: me.http_address.clone(),
            locality: config.locality.clone(),
            state: NodeState::Joining,
            // Also at the first start: the node that had this address before counted by the clock.
            incarnation: saved.incarnation.max(unix_seconds()) * INCARNATIONS_PER_START,
        };
        let mut seeds =
            [&saved.identity.founders[..], &join, &config.join, &others.addresses].concat();
        seeds.sort_unstable();
        seeds.dedup();
        let gossip = Membership::start(
            member,
            seeds,
            transport.clone(),
            clock.clone(),
            knobs.phi_threshold.clone(),
        );
        let founders = saved.identity.founders.len();
        tokio::spawn(others::follow(
            store.clone(),
            gossip.clone(),
            transport.clone(),
            founders,
            others,
        ));
        tokio::spawn(twins::watch(transport.clone(), greeter.clone(), gossip.clone()));
        // Set once, here.
        let _ = known_members.set(gossip.clone());
        found_ranges(&store, &*engine, &mut saved).await?;

        let record = match known {
            Some(record) => record,
            None => {
                let own = saved.identity.clone();
                let founding = Founding {
                    has_credentials: config.credentials.is_some(),
                    has_password: password.is_some(),
                };
                let read = || registry::cluster_record(&*kv, &own, founding, config.binary_version);
                patiently("reading the cluster's record", read).await?
            }
        };
        if password.is_some() && !record.founding.has_password && config.auth.is_none() {
            anyhow::bail!(
                "this cluster was founded without an initial password, and takes none now. Start the node without it, \
                 set a password with ALTER ROLE, and then start it with --auth scram-sha-256"
            );
        }
        let version = transport.cluster_version().clone();
        version.raise(record.version).map_err(anyhow::Error::msg)?;
        transport.register(VERSION_SERVICE, Arc::new(VersionService { node, version }));
        saved.identity.cluster = Some(record.cluster);
        transport.belongs_to(&saved.identity);
        identity::save(&*engine, &saved)?;
        greeter.set_identity(saved.identity.clone());
        greeter.set_history(health_sources::history_reader(&engine));
        transport.register(HELLO_SERVICE, greeter);
        let Founding { has_credentials, has_password } = record.founding;
        if has_credentials || has_password {
            settings.defaults.push(("privileges", "enforced".to_owned()));
        }
        let authentication = config.authentication(has_password);
        let admits_new_nodes = authentication == Authentication::Trust
            || config.credentials.is_some()
            || config.is_insecure;
        let recovery = Arc::new(AtomicU64::new(saved.identity.recovery));
        let join_service = JoinService {
            recovery: recovery.clone(),
            kv: kv.clone(),
            record: record.clone(),
            version: transport.cluster_version().clone(),
            admits_new_nodes,
            refused: Default::default(),
        };
        transport.register(JOIN_SERVICE, Arc::new(join_service));
        let alive = gossip.clone();
        coordinator.report_heartbeats(move |node, is_slow| alive.heard_health(node, is_slow));
        let taking_part = take_part(kv.clone(), node, me, registered.clone(), gossip.clone());
        if is_known {
            tokio::spawn(taking_part);
        } else {
            taking_part.await;
        }
        let decommissions = Decommissions::start(
            store.clone(),
            coordinator.clone(),
            gossip.clone(),
            transport.clone(),
        );
        let local = LocalEvents::new(node, clock);
        let own = transport.local_address().to_owned();
        let events: Arc<dyn EventBus> =
            Events::start(local, transport.clone(), listeners(gossip.clone(), own));
        tokio::spawn(watch(node, gossip.clone(), store.clone(), evaluator.clone(), events.clone()));

        let checker = Arc::new(RangeChecker { store: store.clone(), kv: kv.clone() });
        cluster_clock.settle().await;
        let view = View {
            clock: cluster_clock,
            recovery: recovery.clone(),
            checker: checker.clone(),
            node,
            membership: gossip.clone(),
            transport: transport.clone(),
            store: store.clone(),
            started: core_domain::time::cluster_micros(),
        };
        let server = sql::Server::new(
            kv.clone(),
            sql::ServerConfig {
                node,
                cluster: record.cluster,
                token_key: record.token_key,
                cluster_view: Arc::new(view),
                events,
                plan_cache_entries_max: PLAN_CACHE_ENTRIES_MAX,
                settings,
                query_bytes_max: budget.memory.queries,
                transaction_bytes_max: budget.memory.transaction,
                spill: Some(crate::spill::prepare(&config.data_dir)),
                traces,
            },
        );
        crate::catalog_copy::start(&server, kv.clone(), store.clone());
        if !is_known {
            settle_in(&server, password.as_deref()).await?;
            identity::save_settings(&*engine, server.system_settings().borrow().cluster())?;
            // Last: with this record the node starts without asking the cluster. And a founder that is not registered could
            // take its position twice.
            identity::save_cluster(&*engine, &record)?;
        } else if let Some(password) = password {
            let server = server.clone();
            tokio::spawn(async move { settle_in(&server, Some(&password)).await });
        }
        flush_identity(&engine).await;
        let mut changes = server.system_settings();
        // The server may have read newer ones already.
        changes.mark_changed();
        let rules = knobs.placement.rules.clone();
        tokio::spawn(crate::placement::follow_rules(Arc::downgrade(&server), registered, rules));
        tokio::spawn(knobs.follow(changes, engine));
        transport.register(SQL_SERVICE, Arc::new(SqlService(server.clone())));
        server.learn_table_locks();
        server.drain_hand_off();
        server.start_jobs();
        server.start_reclaiming();
        server.forget_earlier_listeners();
        store.start_repairs();
        tokio::spawn(registry::replacements::follow(decommissions, server.clone()));
        transport.register(CHECK_SERVICE, checker.clone());
        tokio::spawn(checker.check_in_turn(server.system_settings()));
        let recovering = RecoveryService {
            store: store.clone(),
            coordinator: coordinator.clone(),
            membership: gossip.clone(),
            transport: transport.clone(),
            server: server.clone(),
            recovery,
        };
        transport.register(RECOVERY_SERVICE, Arc::new(recovering));
        let upgrade = Upgrade {
            kv,
            store: store.clone(),
            transport,
            membership: gossip.clone(),
            server: server.clone(),
        };
        upgrade.start().await;
        Ok(Self {
            identity: saved.identity,
            store,
            evaluator,
            coordinator,
            membership: gossip,
            server,
            authentication,
        })
    }
}

/// Reads the cluster's settings, without which a new member could take privileges for open, and sets the initial password.
async fn settle_in(server: &Arc<sql::Server>, password: Option<&str>) -> Result<()> {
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
                tokio::time::sleep(REGISTERING_INTERVAL).await;
            }
            Err(error) => anyhow::bail!(
                "reading the cluster's settings or setting the initial password: {error}"
            ),
        }
    }
}

/// Provisional writes are numbered by incarnation, so none may be used twice. A directory that is an
/// older copy has forgotten the latest ones; the clock, if it is right, keeps above them.
fn next_incarnation(last: u64) -> u64 {
    if last == 0 { 1 } else { unix_seconds().max(last + 1) }
}

fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// A node that has lost its write-ahead log must still know its identity, and that it is not alone.
pub async fn flush_identity(engine: &Arc<dyn Engine>) {
    let engine = engine.clone();
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || engine.flush()).await {
        tracing::warn!(%error, "failed to flush this node's identity");
    }
}

/// A founder makes its replicas of the first ranges, once in its life.
async fn found_ranges(store: &Arc<Store>, engine: &dyn Engine, saved: &mut Saved) -> Result<()> {
    if saved.founded {
        return Ok(());
    }
    let founders: Vec<(NodeId, String)> =
        (1..).map(NodeId).zip(saved.identity.founders.iter().cloned()).collect();
    let tables = Key::from(vec![TABLE_PREFIX]);
    let ranges = [
        (SYSTEM_RANGE, Span::new(Key::MIN, tables.clone())),
        (TABLES_RANGE, Span::new(tables, Key::MIN)),
    ];
    // Several founders agree on the cluster's number once it has a leader.
    let founded = match founders.len() > 1 && saved.identity.cluster.is_some() {
        true => store.bootstrap_late(&founders, &ranges).await,
        false => store.bootstrap(&founders, &ranges).await,
    };
    founded.context("bootstrapping the first ranges")?;
    saved.founded = true;
    identity::save(engine, saved)
}

/// Nodes to ask for ranges: the members, and before this node is registered the founders and the join list, too.
fn peers(
    gossip: Arc<OnceLock<Arc<Membership>>>,
    registered: Arc<AtomicBool>,
    identity: &Identity,
    join: &[String],
) -> query::PeerList {
    let founders = identity.founders.iter().cloned();
    let mut first: Vec<Peer> =
        (1..).map(NodeId).zip(founders).map(|(node, address)| Peer::new(node, address)).collect();
    for address in join {
        if !identity.founders.contains(address) {
            first.push(Peer::new(NodeId(0), address.clone()));
        }
    }
    Arc::new(move || {
        let mut peers = gossip.get().map(|gossip| gossip.peers()).unwrap_or_default();
        if !registered.load(Ordering::Acquire) {
            // A member may be listed under another address than it advertises, and must not count twice.
            let is_new = |listed: &&Peer| {
                let is_other =
                    |peer: &Peer| peer.address != listed.address && peer.node != listed.node;
                peers.iter().all(is_other) && (listed.node != NodeId(0) || peers.len() <= 1)
            };
            let new: Vec<Peer> = first.iter().filter(is_new).cloned().collect();
            peers.extend(new);
        }
        peers
    })
}

/// Who is told of events; also those that are taken for dead, who may only be coming back.
fn listeners(membership: Arc<Membership>, own: String) -> cluster::events::Others {
    Arc::new(move || {
        let mut peers = membership.peers();
        peers.retain(|peer| peer.state != NodeState::Decommissioned);
        Peer::others(&peers, &own)
    })
}

/// Tells the cluster where this node is, however long that takes.
async fn take_part(
    kv: Arc<dyn KvStore>,
    node: NodeId,
    me: NodeRecord,
    registered: Arc<AtomicBool>,
    gossip: Arc<Membership>,
) {
    while let Err(error) = registry::register(&*kv, node, &me).await {
        tracing::warn!("failed to register this node's addresses: will retry: {error:#}");
        tokio::time::sleep(REGISTERING_INTERVAL).await;
    }
    match registry::addresses(&*kv).await {
        Ok(addresses) => gossip.look_for(addresses.into_values().collect()),
        Err(error) => tracing::warn!(
            "failed to read the other nodes' addresses: relying on gossip: {error:#}"
        ),
    }
    registered.store(true, Ordering::Release);
}

async fn bind(flag: &str, address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| format!("{flag} {address}"))
}

fn announce(config: &Config, started: &Started) {
    let (node, has_passwords) =
        (started.identity.node, started.authentication == Authentication::Scram);
    if has_passwords && started.server.system_settings().borrow().text("privileges") == "open" {
        tracing::warn!(
            "every role that logs in may do everything: ALTER SYSTEM SET privileges = 'enforced' changes that"
        );
    }
    tracing::info!(%node, sql = %config.sql_addr, rpc = %config.rpc_addr, http = %config.http_addr, "ready");
    let sql = config.public_address(config.sql_addr);
    let (host, port) = sql.rsplit_once(':').unwrap_or_default();
    println!(
        "node {node} is ready; connect with:\n    psql -h {} -p {port} -U shanghai",
        host.trim_matches(['[', ']'])
    );
    let is_remote = has_passwords && !config.http_addr.ip().is_loopback();
    match is_remote || config.require_tls == tls::Requirement::All {
        true => println!(
            "its dashboard is at:\n    https://{}/",
            config.public_address(config.http_addr)
        ),
        false => println!(
            "its dashboard is at:\n    http://{}/",
            admin::http::local_address(config.http_addr)
        ),
    }
}
