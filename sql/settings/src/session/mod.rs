//! The settings of one session: what `SET`, `RESET` and `SHOW` work on.
//!
//! A setting has up to four values, the first present one counts:
//!
//! ```text
//! local     SET LOCAL        gone at the end of the transaction
//! session   SET              undone if its transaction rolls back
//! reset     role, database, connection options: what RESET returns to
//! system    the node's: flags, ALTER SYSTEM, the default (`system.rs`)
//! ```
//!
//! Every change within a transaction leaves the state before it in `undo`; a rollback, also to a
//! savepoint, walks it backwards. The values that execution reads on each statement are kept
//! parsed in [`Effective`].
//!
//! What it does not do: decide who may set what for whom (roles), or persist anything.

mod delegate;
mod identity;
mod internal;
mod pinning;
mod routine;
mod saved;
mod view;

pub use delegate::Restriction;
pub use delegate::{Delegate, UNPRIVILEGED, restricted};
pub use identity::{Actor, Identity};
pub use routine::RoutineSettings;
pub use saved::SavedSetting;

use crate::registry::{Domain, SPECS, Scope, Spec, at, not_changeable, position, unrecognized};
use crate::system::SystemSettings;
use crate::{domain, version};
use core_domain::{ConsistencyLevel, IsolationLevel};
use datum::keywords::quote_identifier;
use datum::tid_handles::Handles;
use datum::{ByteaOutput, Encoding, IntervalStyle, PgVersion, TypeContext};
use plan::optimize::{Executor, Methods, Options};
use sql_error::{Severity, SqlError, SqlResult, sqlstate};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// The position of a setting, found at compile time.
macro_rules! known {
    ($name:literal) => {
        const { position($name) }
    };
}

/// The positions of [`Methods::SETTINGS`].
const SWITCHES: [Option<usize>; Methods::SETTINGS.len()] = {
    let (mut positions, mut at) = ([None; Methods::SETTINGS.len()], 0);
    while at < positions.len() {
        positions[at] = position(Methods::SETTINGS[at].0);
        at += 1;
    }
    positions
};

/// Which scans of whole tables use the column cache.
#[derive(Clone, Copy)]
pub enum ColumnCacheMode {
    Auto,
    On,
    Off,
}

/// Which queries run on other nodes, too.
#[derive(Clone, Copy)]
pub enum Distribution {
    Auto,
    On,
    Off,
}

/// What execution reads on its way, parsed.
#[derive(Clone)]
pub struct Effective {
    pub identity: Identity,
    pub types: TypeContext,
    pub client_encoding: Encoding,
    pub consistency: ConsistencyLevel,
    /// `strong_reads`: a majority confirms what leaders answer.
    pub reads_by_quorum: bool,
    /// `locking`.
    pub is_optimistic: bool,
    pub online_schema_changes: bool,
    /// In bytes.
    pub online_schema_change_min_size: usize,
    pub hnsw_ef_search: u16,
    pub ivfflat_probes: u16,
    /// `executor`, the `enable_*` settings, and those of parallel plans.
    pub planner: Options,
    /// `cursor_tuple_fraction`, in millionths.
    pub cursor_millionths: u32,
    /// `pg_hint_plan.parse_messages`. `None` for the levels that no client gets.
    pub hint_messages: Option<Severity>,
    /// `compute_query_id` lets EXPLAIN show it.
    pub shows_query_id: bool,
    pub column_cache: ColumnCacheMode,
    pub distribution: Distribution,
    pub max_staleness: Option<Duration>,
    pub causal_timeout: Duration,
    pub handoff_copies: usize,
    /// By `track_functions`.
    pub tracks_plpgsql: bool,
    pub tracks_sql: bool,
    /// The setting's text, part of plan-cache keys.
    pub search_path: Arc<str>,
    /// The schemas it names, `$user` resolved.
    pub schemas: Arc<[String]>,
    pub statement_timeout: Option<Duration>,
    pub lock_timeout: Option<Duration>,
    /// Bytes.
    pub transaction_memory: u64,
    pub transaction_timeout: Option<Duration>,
    pub idle_timeout: Option<Duration>,
    pub idle_in_transaction_timeout: Option<Duration>,
    pub default_isolation: IsolationLevel,
    /// By `default_transaction_read_only`, or because the cluster is a standby.
    pub default_read_only: bool,
    /// `in_hot_standby`.
    pub is_standby: bool,
    pub row_security: bool,
    /// `session_replication_role` is `replica`.
    pub is_replica: bool,
    /// `log_min_duration_statement`.
    pub slow_statement: Option<Duration>,
    /// `tracing`.
    pub is_tracing: bool,
    pub trace_sample_rate: f64,
    /// `trace_interval`.
    pub trace_interval: Option<Duration>,
}

pub struct Settings {
    /// By setting and name.
    roles: HashMap<(usize, Arc<str>), identity::KnownRole>,
    /// The role that a running routine has instead of its caller's, and its name.
    acting: Option<(Actor, Arc<str>)>,
    /// The strictest among the running routines.
    restriction: Restriction,
    internal: Option<internal::Internal>,
    system: Arc<SystemSettings>,
    version: PgVersion,
    /// For [`TypeContext::is_upgrading`].
    is_upgrading: bool,
    tids: Arc<Handles>,
    slots: Vec<Slot>,
    /// `SET myapp.tenant = ...`: names with a dot that nobody knows.
    custom: BTreeMap<String, Slot>,
    undo: Vec<Undo>,
    effective: Arc<Effective>,
    /// Reported settings that have changed since the driver was last told.
    changed: Vec<usize>,
    edition: u64,
}

#[derive(Clone, Debug, Default)]
struct Slot {
    reset: Option<Arc<str>>,
    session: Option<Arc<str>>,
    local: Option<Arc<str>>,
}

impl Slot {
    /// `None`: the node's.
    fn value(&self) -> Option<&Arc<str>> {
        self.local.as_ref().or(self.session.as_ref()).or(self.reset.as_ref())
    }

    fn set(&mut self, value: Arc<str>, local: bool) {
        match local {
            true => self.local = Some(value),
            false => (self.session, self.local) = (Some(value), None),
        }
    }
}

struct Undo {
    name: Name,
    before: Slot,
}

#[derive(Clone, Debug, PartialEq)]
enum Name {
    Known(usize),
    Custom(String),
}

impl Settings {
    pub fn new(user: &str, system: Arc<SystemSettings>) -> Self {
        let mut settings = Self {
            roles: HashMap::new(),
            acting: None,
            restriction: Restriction::None,
            internal: None,
            system,
            version: PgVersion::V15,
            is_upgrading: false,
            tids: Arc::new(Handles::new(core_domain::random())),
            slots: vec![Slot::default(); SPECS.len()],
            custom: BTreeMap::new(),
            undo: Vec::new(),
            effective: Arc::new(Effective {
                identity: Identity::default(),
                types: TypeContext::default(),
                client_encoding: Encoding::UTF8,
                consistency: ConsistencyLevel::Strong,
                reads_by_quorum: false,
                is_optimistic: false,
                online_schema_changes: true,
                online_schema_change_min_size: 0,
                hnsw_ef_search: 0,
                ivfflat_probes: 0,
                planner: Options::default(),
                cursor_millionths: 0,
                hint_messages: None,
                shows_query_id: true,
                column_cache: ColumnCacheMode::Auto,
                distribution: Distribution::Auto,
                max_staleness: None,
                causal_timeout: Duration::ZERO,
                handoff_copies: 1,
                tracks_plpgsql: false,
                tracks_sql: false,
                search_path: "".into(),
                schemas: Arc::from([]),
                statement_timeout: None,
                lock_timeout: None,
                transaction_memory: u64::MAX,
                transaction_timeout: None,
                idle_timeout: None,
                idle_in_transaction_timeout: None,
                default_isolation: IsolationLevel::ReadCommitted,
                default_read_only: false,
                is_standby: false,
                row_security: true,
                is_replica: false,
                slow_statement: None,
                is_tracing: false,
                trace_sample_rate: 0.0,
                trace_interval: None,
            }),
            changed: Vec::new(),
            edition: 0,
        };
        settings.slots[at::SESSION_AUTHORIZATION].reset = Some(user.into());
        settings.recompute();
        settings
    }

    /// Takes over new values of the node.
    pub fn follow(&mut self, system: Arc<SystemSettings>) {
        let before = std::mem::replace(&mut self.system, system);
        for at in 0..SPECS.len() {
            if self.slots[at].value().is_none() && before.value(at) != self.system.value(at) {
                self.note_change(at);
            }
        }
        self.recompute();
    }

    /// Says whether the cluster version is below that of this release.
    pub fn set_upgrading(&mut self, is_upgrading: bool) {
        self.is_upgrading = is_upgrading;
        self.recompute();
    }

    /// Says whether the cluster is read-only.
    pub fn set_standby(&mut self, is_standby: bool) {
        if let Some(at) = known!("in_hot_standby") {
            self.publish(at, if is_standby { "on" } else { "off" });
        }
        self.recompute();
    }

    /// The version of the cluster's settings that these follow.
    pub fn system_version(&self) -> u64 {
        self.system.cluster().version
    }

    pub fn effective(&self) -> &Arc<Effective> {
        &self.effective
    }

    /// The value as `SHOW` prints it.
    ///
    /// # Errors
    /// 42704 if there is no such setting, 42501 if only superusers may see it.
    pub fn show(&self, name: &str) -> SqlResult<String> {
        match self.resolve(name)? {
            Name::Known(at) if !self.may_read(at) => Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("permission denied to examine \"{}\"", SPECS[at].name),
            )),
            Name::Known(at) => Ok(domain::display(&SPECS[at], self.get(at))),
            Name::Custom(name) => self
                .custom
                .get(&name)
                .map(|slot| slot.value().map(ToString::to_string).unwrap_or_default())
                .ok_or_else(|| unrecognized(&name)),
        }
    }

    fn may_read(&self, setting: usize) -> bool {
        SPECS[setting].name != "data_directory" || &**self.get(at::IS_SUPERUSER) == "on"
    }

    fn readable(&self) -> impl Iterator<Item = (usize, &'static Spec)> {
        SPECS.iter().enumerate().filter(|(at, _)| self.may_read(*at))
    }

    pub fn get(&self, at: usize) -> &Arc<str> {
        self.slots[at].value().unwrap_or_else(|| self.system.value(at))
    }

    /// What RESET returns to.
    pub(crate) fn reset_value(&self, at: usize) -> &str {
        self.slots[at].reset.as_ref().unwrap_or_else(|| self.system.value(at))
    }

    /// `pg_settings.source`. Values of the role, the database and the connection are not told apart.
    pub fn source(&self, at: usize) -> &'static str {
        let slot = &self.slots[at];
        if slot.local.is_some() || slot.session.is_some() {
            "session"
        } else if slot.reset.as_ref().is_none_or(|reset| reset == self.system.value(at)) {
            self.system.source(at).as_str()
        } else {
            "client"
        }
    }

    /// The warning for a setting whose current value asks for something that does not happen.
    pub fn ignored(&self, name: &str) -> Option<String> {
        let at = position(name)?;
        ignored(at, self.get(at))
    }

    /// The name as `SHOW` heads its column.
    pub fn canonical_name(name: &str) -> String {
        position(name).map_or_else(|| name.to_owned(), |at| SPECS[at].name.to_owned())
    }

    /// All settings: name, value, description, as `SHOW ALL` and pg_settings list them.
    pub fn all(&self) -> Vec<(&'static str, String, &'static str)> {
        let mut all: Vec<_> = self
            .readable()
            .map(|(at, spec)| (spec.name, domain::display(spec, self.get(at)), spec.description))
            .collect();
        all.sort_by_key(|(name, ..)| name.to_ascii_lowercase());
        all
    }

    /// `SET [LOCAL] name = value`. `in_transaction` asks for an undo record.
    ///
    /// # Errors
    /// 42704 unknown, 22023 outside its domain, 55P02 not changeable.
    pub fn set(
        &mut self,
        name: &str,
        value: &str,
        local: bool,
        in_transaction: bool,
    ) -> SqlResult<()> {
        let name = self.resolve(name)?;
        let value: Arc<str> = match &name {
            Name::Known(at) => {
                let spec = &SPECS[*at];
                if spec.scope != Scope::Session || version::is_pinned(*at) {
                    return Err(not_changeable(spec.name));
                }
                // A list is split again whenever a setting changes, which cannot fail.
                let list_bytes = value.len() + value.matches(',').count() * 2 * size_of::<String>();
                metering::bounded(metering::ALLOWANCE * list_bytes, || {
                    Ok::<_, sql_error::SqlError>(())
                })?;
                domain::normalise(spec, value, self.effective.types.date_style)?.into()
            }
            Name::Custom(_) => value.into(),
        };
        self.change(name, in_transaction, |slot| slot.set(value, local));
        Ok(())
    }

    /// `RESET name`, `SET name TO DEFAULT`.
    ///
    /// # Errors
    /// 42704 unknown, 55P02 not changeable.
    pub fn reset(&mut self, name: &str, local: bool, in_transaction: bool) -> SqlResult<()> {
        let name = self.resolve(name)?;
        if let Name::Known(at) = name
            && (SPECS[at].scope != Scope::Session || version::is_pinned(at))
        {
            return Err(not_changeable(SPECS[at].name));
        }
        let unset = self.unset_value(&name);
        self.change(name, in_transaction, |slot| {
            if local {
                slot.local = Some(slot.reset.clone().unwrap_or(unset));
            } else {
                slot.session = None;
                slot.local = None;
            }
        });
        Ok(())
    }

    /// `RESET ALL`, and part of `DISCARD ALL`.
    pub fn reset_all(&mut self, in_transaction: bool) {
        for (at, spec) in SPECS.iter().enumerate() {
            let skip =
                [at::CAUSAL_TOKEN, at::ROLE, at::TRANSACTION_ISOLATION, at::TRANSACTION_READ_ONLY];
            let is_set = self.slots[at].session.is_some() || self.slots[at].local.is_some();
            if is_set && spec.scope == Scope::Session && !skip.contains(&at) {
                self.change(Name::Known(at), in_transaction, |slot| {
                    slot.session = None;
                    slot.local = None;
                });
            }
        }
        let custom: Vec<String> = self.custom.keys().cloned().collect();
        for name in custom {
            self.change(Name::Custom(name), in_transaction, |slot| {
                slot.session = None;
                slot.local = None;
            });
        }
    }

    /// What RESET returns to from now on: stored for the role or database, or a connection option.
    ///
    /// # Errors
    /// As [`Settings::set`].
    pub fn set_reset_value(&mut self, name: &str, value: &str) -> SqlResult<()> {
        let name = self.resolve(name)?;
        let value = match &name {
            Name::Known(at) if SPECS[*at].scope != Scope::Session => {
                return Err(not_changeable(SPECS[*at].name));
            }
            Name::Known(at) => {
                domain::normalise(&SPECS[*at], value, self.effective.types.date_style)?
            }
            Name::Custom(_) => value.to_owned(),
        };
        self.change(name, false, |slot| slot.reset = Some(value.into()));
        Ok(())
    }

    /// Checks a value without setting it, for `ALTER ROLE ... SET`; answers it normalised.
    ///
    /// # Errors
    /// As [`Settings::set`].
    pub fn check(&self, name: &str, value: &str) -> SqlResult<(String, String)> {
        match self.resolve(name)? {
            Name::Known(at) if SPECS[at].scope != Scope::Session => {
                Err(not_changeable(SPECS[at].name))
            }
            Name::Known(at) => {
                let value = domain::normalise(&SPECS[at], value, self.effective.types.date_style)?;
                Ok((SPECS[at].name.to_owned(), value))
            }
            Name::Custom(name) => Ok((name, value.to_owned())),
        }
    }

    /// Sets what the server itself decides: causal_token, last_guarantee, transaction_isolation.
    pub fn publish(&mut self, at: usize, value: &str) {
        if **self.get(at) == *value {
            return;
        }
        let slot = &mut self.slots[at];
        slot.reset = Some(value.into());
        slot.session = None;
        slot.local = None;
        self.note_change(at);
    }

    /// A mark to which [`Settings::rollback_to`] can return.
    pub fn mark(&self) -> usize {
        self.undo.len()
    }

    /// Undoes every change after `mark`.
    pub fn rollback_to(&mut self, mark: usize) {
        if self.undo.len() <= mark {
            return;
        }
        for undo in self.undo.split_off(mark).into_iter().rev() {
            match undo.name {
                Name::Known(at) => {
                    self.slots[at] = undo.before;
                    self.note_change(at);
                }
                Name::Custom(name) => {
                    self.custom.insert(name, undo.before);
                }
            }
        }
        self.recompute();
    }

    /// The transaction has committed: local values go, the others stay.
    pub fn commit(&mut self) {
        if self.undo.is_empty() {
            return;
        }
        let mut is_outdated = false;
        for undo in std::mem::take(&mut self.undo) {
            match undo.name {
                Name::Known(at) => {
                    if self.slots[at].local.take().is_some() {
                        is_outdated = true;
                        self.note_change(at);
                    }
                }
                Name::Custom(name) => {
                    if let Some(slot) = self.custom.get_mut(&name) {
                        slot.local = None;
                    }
                }
            }
        }
        if is_outdated {
            self.recompute();
        }
    }

    /// Reported settings and their values, for the start of a connection.
    pub fn reported(&self) -> Vec<(String, String)> {
        SPECS
            .iter()
            .enumerate()
            .filter(|(_, spec)| spec.report)
            .map(|(at, spec)| (spec.name.to_owned(), domain::display(spec, self.get(at))))
            .collect()
    }

    /// Reported settings that have changed since the last call.
    pub fn take_changes(&mut self) -> Vec<(&'static str, String)> {
        if self.changed.is_empty() {
            return Vec::new();
        }
        std::mem::take(&mut self.changed)
            .into_iter()
            .map(|at| (SPECS[at].name, domain::display(&SPECS[at], self.get(at))))
            .collect()
    }

    fn resolve(&self, name: &str) -> SqlResult<Name> {
        match position(name) {
            Some(at) => Ok(Name::Known(at)),
            None if name.contains('.') && !name.starts_with('.') && !name.ends_with('.') => {
                Ok(Name::Custom(name.to_ascii_lowercase()))
            }
            None => Err(unrecognized(name)),
        }
    }

    /// The value of a setting that has none of the session's own.
    fn unset_value(&self, name: &Name) -> Arc<str> {
        match name {
            Name::Known(at) => self.system.value(*at).clone(),
            Name::Custom(_) => Arc::default(),
        }
    }

    fn change(&mut self, name: Name, in_transaction: bool, change: impl FnOnce(&mut Slot)) {
        let (unset, customs) = (self.unset_value(&name), self.custom.len());
        let slot = match &name {
            Name::Known(at) => &mut self.slots[*at],
            Name::Custom(name) => self.custom.entry(name.clone()).or_default(),
        };
        let before = slot.clone();
        change(slot);
        let moved = slot.value().unwrap_or(&unset) != before.value().unwrap_or(&unset);
        let is_lasting = slot.session != before.session || slot.reset != before.reset;
        self.edition += u64::from(is_lasting || self.custom.len() != customs);
        if let (true, Name::Known(at)) = (moved, &name) {
            self.note_change(*at);
        }
        // `Effective` has no custom setting.
        let is_outdated = moved && matches!(name, Name::Known(_));
        if in_transaction {
            self.undo.push(Undo { name, before });
        }
        if is_outdated {
            // The change must not stop halfway.
            metering::unguarded(|| self.recompute());
        }
    }

    fn note_change(&mut self, at: usize) {
        if SPECS[at].report && !self.changed.contains(&at) {
            self.changed.push(at);
        }
    }

    fn recompute(&mut self) {
        let identity = self.identify();
        let text = |at: usize| &**self.get(at);
        let types = TypeContext {
            timezone: domain::time_zone(text(at::TIME_ZONE)),
            date_style: domain::date_style(text(at::DATE_STYLE)),
            interval_style: IntervalStyle::parse(text(at::INTERVAL_STYLE))
                .unwrap_or(IntervalStyle::Postgres),
            extra_float_digits: text(at::EXTRA_FLOAT_DIGITS).parse().unwrap_or(1),
            bytea_output: match text(at::BYTEA_OUTPUT) {
                "escape" => ByteaOutput::Escape,
                _ => ByteaOutput::Hex,
            },
            is_xml_document: known!("xmloption").is_some_and(|at| text(at) == "document"),
            version: self.version,
            is_upgrading: self.is_upgrading,
            tids: Some(self.tids.clone()),
            now: 0,
        };
        let timeout =
            |at: usize| text(at).parse().ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        let number = |at: Option<usize>| at.and_then(|at| text(at).parse::<f64>().ok());
        let parallel_workers =
            number(known!("max_parallel_workers_per_gather")).map_or(0, |count| count as usize);
        let is_standby = known!("in_hot_standby").is_some_and(|at| text(at) == "on");
        self.effective = Arc::new(Effective {
            types,
            client_encoding: known!("client_encoding")
                .and_then(|at| Encoding::named(text(at)))
                .unwrap_or_default(),
            consistency: text(at::CONSISTENCY).parse().unwrap_or_default(),
            reads_by_quorum: known!("strong_reads").is_some_and(|at| text(at) == "quorum"),
            is_optimistic: known!("locking").is_some_and(|at| text(at) == "optimistic"),
            online_schema_changes: known!("online_schema_changes")
                .is_none_or(|at| text(at) == "on"),
            online_schema_change_min_size: number(known!("online_schema_change_min_size"))
                .map_or(0, |kilobytes| kilobytes as usize * 1024),
            hnsw_ef_search: number(known!("hnsw.ef_search")).unwrap_or_default() as u16,
            ivfflat_probes: number(known!("ivfflat.probes")).unwrap_or_default() as u16,
            planner: Options {
                executor: match known!("executor").map(text) {
                    Some("row") => Executor::Row,
                    Some("vectorized") => Executor::Vectorized,
                    _ => Executor::Auto,
                },
                disabled: Methods::SETTINGS
                    .into_iter()
                    .zip(SWITCHES)
                    .filter(|(_, at)| at.is_some_and(|at| text(at) == "off"))
                    .fold(Methods::NONE, |all, ((_, methods), _)| all | methods),
                keeps_join_order: known!("join_collapse_limit").is_some_and(|at| text(at) == "1"),
                ignores_hints: known!("pg_hint_plan.enable_hint")
                    .is_some_and(|at| text(at) == "off"),
                parallel_setup_cost: number(known!("parallel_setup_cost")).unwrap_or_default()
                    as u64,
                parallel_workers,
                ..Options::default()
            },
            cursor_millionths: (number(known!("cursor_tuple_fraction")).unwrap_or(1.0) * 1e6)
                as u32,
            hint_messages: match known!("pg_hint_plan.parse_messages").map(text) {
                Some("info") => Some(Severity::Info),
                Some("notice") => Some(Severity::Notice),
                Some("warning") => Some(Severity::Warning),
                _ => None,
            },
            shows_query_id: known!("compute_query_id")
                .is_some_and(|at| matches!(text(at), "auto" | "on")),
            column_cache: match known!("column_cache").map(text) {
                Some("on") => ColumnCacheMode::On,
                Some("off") => ColumnCacheMode::Off,
                _ => ColumnCacheMode::Auto,
            },
            distribution: match known!("distribution").map(text) {
                Some("on") => Distribution::On,
                Some("off") => Distribution::Off,
                _ => Distribution::Auto,
            },
            max_staleness: known!("max_staleness").and_then(timeout),
            causal_timeout: known!("causal_timeout").and_then(timeout).unwrap_or_default(),
            handoff_copies: known!("handoff_copies")
                .and_then(|at| text(at).parse().ok())
                .unwrap_or(1),
            tracks_plpgsql: known!("track_functions").is_some_and(|at| text(at) != "none"),
            tracks_sql: known!("track_functions").is_some_and(|at| text(at) == "all"),
            search_path: self.get(at::SEARCH_PATH).clone(),
            schemas: domain::search_path(text(at::SEARCH_PATH), &identity.user).into(),
            statement_timeout: timeout(at::STATEMENT_TIMEOUT),
            lock_timeout: timeout(at::LOCK_TIMEOUT),
            transaction_memory: known!("transaction_memory")
                .and_then(|at| text(at).parse::<u64>().ok())
                .map_or(u64::MAX, |kilobytes| kilobytes.saturating_mul(1024)),
            transaction_timeout: known!("transaction_timeout").and_then(timeout),
            idle_timeout: known!("idle_session_timeout").and_then(timeout),
            idle_in_transaction_timeout: known!("idle_in_transaction_session_timeout")
                .and_then(timeout),
            default_isolation: domain::isolation(text(at::DEFAULT_ISOLATION)),
            default_read_only: is_standby || text(at::DEFAULT_READ_ONLY) == "on",
            is_standby,
            row_security: known!("row_security").is_none_or(|at| text(at) == "on"),
            is_replica: known!("session_replication_role").is_some_and(|at| text(at) == "replica"),
            slow_statement: number(known!("log_min_duration_statement"))
                .filter(|ms| *ms >= 0.0)
                .map(|ms| Duration::from_millis(ms as u64)),
            is_tracing: known!("tracing").is_some_and(|at| text(at) == "on"),
            trace_sample_rate: number(known!("trace_sample_rate")).unwrap_or(0.0),
            trace_interval: known!("trace_interval").and_then(timeout),
            identity,
        });
    }
}

/// The warning for a value that asks for something that does not happen.
pub fn ignored(at: usize, value: &str) -> Option<String> {
    let Spec { name, default, ignored, .. } = SPECS[at];
    let is_plain_locale =
        name.starts_with("lc_") && matches!(value, "POSIX" | "C.UTF-8" | "C.utf8");
    let why = ignored.filter(|_| value != default && !is_plain_locale)?;
    Some(syntax::ignored_text(format_args!("parameter \"{name}\""), why))
}

/// What SET gives as one text: names of schemas are quoted where they must be.
pub fn join_values(name: &str, values: &[String]) -> String {
    if name.eq_ignore_ascii_case(catalog::placement::LEADER_LOCALITIES) {
        // Each value is one choice of locality.
        return values.join("; ");
    }
    if position(name) != Some(at::SEARCH_PATH) {
        return values.join(", ");
    }
    let names: Vec<_> = values.iter().map(|name| quote_identifier(name)).collect();
    names.join(", ")
}

/// The names in a list or a qualified name: quoted as written, others in lower case.
pub fn identifiers(text: &str, separator: char) -> Vec<String> {
    domain::identifiers(text, separator)
}

/// What `SET TRANSACTION ISOLATION LEVEL` and its settings spell.
pub fn isolation_level(text: &str) -> IsolationLevel {
    domain::isolation(text)
}

/// Whether the setting is one of ours that its domain alone cannot check.
pub fn is_causal_token(name: &str) -> bool {
    position(name).is_some_and(|at| SPECS[at].domain == Domain::CausalToken)
}
