//! What the dashboard shows of the SQL layer, as the JSON API returns it.
//!
//! ```text
//! mod.rs         sessions, settings, events, the names of ranges
//! statements.rs  the heaviest statements, their plans and traces
//! plans.rs       the history of plans, pins and blocks
//! tables.rs      the sizes and use of tables and indexes
//! advice.rs      the index advice
//! resources.rs   the use and limits of roles and databases
//! outline.rs     the schema without values, for debug bundles
//! viewer.rs      who is looking
//! conflicts.rs   provisional writes and conflicts
//! sites.rs       the edge nodes
//! ```
//!
//! Nothing here needs a quorum to be read: each answer has what this node knows and what the others tell it in time, and
//! names the nodes that are missing. Times are milliseconds since 1970.

mod advice;
mod conflicts;
mod outline;
mod plans;
mod resources;
mod sites;
mod statements;
mod tables;
mod viewer;

pub use advice::{Advice, advice};
pub use conflicts::{Conflicts, conflicts, open_conflicts, resolve};
pub use outline::{TableOutline, schema_outline};
pub use plans::{Plans, change_rule, plans};
pub use resources::{Resources, resources};
pub use session::server::statement_rules::RuleChange;
pub use sites::{Sites, sites};
pub use statements::{StatementDetail, Statements, statement, statements};
pub use tables::{TableOrder, Tables, tables};
pub use viewer::{Credential, Viewer, log_in, viewer};

use catalog::{Catalog, Rights, TableDescriptor};
use core_domain::time::cluster_micros;
use core_domain::{Key, Span};
use jobs::store;
use locks::prepared;
use serde::Serialize;
use session::server::lock_view::Locks;
use session::server::peers::Signal;
use session::{Server, shown_state};
use settings::registry::{SPECS, position};
use settings::{Settings, system};
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Duration;
use system_tables::{HIDDEN_TEXT, JobInfo};

/// How long what may need another node's replica is waited for.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// So many of a range's tables are named.
const TABLES_NAMED_MAX: usize = 5;

#[derive(Serialize)]
pub struct Sessions {
    sessions: Vec<SessionRow>,
    /// False if the node that collects the cluster's row lock waits did not answer.
    waits_known: bool,
    unheard: Vec<u64>,
}

#[derive(Serialize)]
struct SessionRow {
    pid: i32,
    node: u64,
    user: String,
    database: String,
    application: String,
    client: Option<String>,
    state: String,
    state_ms: i64,
    transaction_ms: Option<i64>,
    query: String,
    waits_for: Option<&'static str>,
    /// The table of that lock.
    waits_on: Option<String>,
    blocked_by: Vec<i32>,
}

/// A prepared transaction holds its locks without a session.
#[derive(Serialize)]
pub struct PreparedRow {
    name: String,
    age_ms: i64,
}

#[derive(Serialize)]
pub struct SettingRow {
    name: String,
    /// On this node, with its unit.
    value: String,
    default: String,
    /// What ALTER SYSTEM has stored.
    cluster_value: Option<String>,
    source: String,
    scope: &'static str,
    description: String,
    kind: String,
    min: Option<String>,
    max: Option<String>,
    choices: Vec<String>,
}

#[derive(Serialize)]
pub struct EventRow {
    at: i64,
    seen_by: u64,
    kind: &'static str,
    table: Option<String>,
    description: String,
}

/// Names the keys and tables of ranges.
pub struct SpanNames {
    catalog: Arc<Catalog>,
    /// In the order of their keys.
    tables: Vec<(Span, String)>,
    filter: String,
    rights: Rights,
}

#[derive(Serialize)]
pub struct SpanName {
    start_key: String,
    end_key: String,
    /// The first few of `table_count`.
    tables: Vec<String>,
    table_count: usize,
}

/// The sessions of clients on all nodes.
pub async fn sessions(server: &Server, viewer: &Viewer) -> Sessions {
    let waits = tokio::time::timeout(READ_TIMEOUT, server.kv.lock_waits());
    let prepared = tokio::time::timeout(READ_TIMEOUT, prepared::list(&*server.kv));
    let (waits, prepared, (report, unheard)) =
        tokio::join!(waits, prepared, server.report_of_all());
    let waits = waits.ok().and_then(Result::ok);
    let waits_known = waits.is_some();
    let locks = Locks::new(report, waits.unwrap_or_default(), prepared.ok().and_then(Result::ok));
    let (now, catalog) = (cluster_micros(), server.catalog.known());
    let waits_on = |pid| {
        let catalog = catalog.as_deref()?;
        Some(table_name(locks.awaited_table(pid, catalog)?, catalog))
    };
    let age_ms = |since: i64| (now - since).max(0) / 1000;
    let sessions = locks.sessions().iter().map(|session| {
        let is_shown = viewer.rights.sees_activity_of(session.role);
        let (state, queued) = shown_state(&session.state);
        SessionRow {
            pid: session.pid,
            node: session.node,
            user: session.user.clone(),
            database: session.database.clone(),
            application: session.application_name.clone(),
            client: session.peer.filter(|_| is_shown).map(|peer| peer.to_string()),
            state: state.to_owned(),
            state_ms: age_ms(session.state_change),
            transaction_ms: Some(session.transaction_start).filter(|at| *at != 0).map(age_ms),
            query: if is_shown { session.query.clone() } else { HIDDEN_TEXT.to_owned() },
            waits_for: locks.wait_event(session.pid).or(queued).map(|(_, event)| event),
            waits_on: waits_on(session.pid),
            blocked_by: locks.blocking(session.pid),
        }
    });
    Sessions { sessions: sessions.collect(), waits_known, unheard: unheard.nodes() }
}

/// `None` if the system range does not answer.
pub async fn prepared(server: &Server) -> Option<Vec<PreparedRow>> {
    let listed =
        tokio::time::timeout(READ_TIMEOUT, prepared::list(&*server.kv)).await.ok()?.ok()?;
    let now = cluster_micros();
    Some(
        listed
            .into_iter()
            .map(|own| PreparedRow {
                name: own.name,
                age_ms: (now - own.prepared_at).max(0) / 1000,
            })
            .collect(),
    )
}

/// Cancels the statement of a session on any node, or ends the session.
///
/// # Errors
/// 42704 if there is no such session; 58030 if its node does not answer; 42501 if the viewer may not.
pub async fn interrupt_session(
    server: &Server,
    viewer: &Viewer,
    pid: i32,
    terminate: bool,
) -> SqlResult<()> {
    server
        .authorize_signal(pid, terminate, &viewer.rights, &*server.catalog.current().await?)
        .await?;
    match server.signal(pid, if terminate { Signal::Terminate } else { Signal::Cancel }).await {
        Ok(true) => Ok(()),
        Ok(false) => {
            Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("session {pid} does not exist")))
        }
        Err(reason) => Err(SqlError::new(
            sqlstate::IO_ERROR,
            format!("could not reach session {pid}: {reason}"),
        )),
    }
}

/// The settings that ALTER SYSTEM can change.
pub fn settings(server: &Server) -> Vec<SettingRow> {
    let current = server.settings.current();
    let infos = Settings::new("", current.clone()).infos();
    let rows = infos.into_iter().filter_map(|info| {
        let at = position(&info.name).filter(|_| system::changeable(&info.name).is_ok())?;
        let shown = |value: &String| system::display(at, value);
        Some(SettingRow {
            value: shown(&info.value),
            default: shown(&info.boot_value),
            cluster_value: current.cluster().values.get(&info.name).map(shown),
            source: info.source,
            scope: SPECS[at].group(),
            description: info.description,
            min: info.min.as_ref().map(shown),
            max: info.max.as_ref().map(shown),
            kind: info.kind,
            choices: info.choices,
            name: info.name,
        })
    });
    rows.collect()
}

/// The newest first.
///
/// # Errors
/// The catalog cannot be read.
pub async fn events(server: &Server, viewer: &Viewer) -> SqlResult<Vec<EventRow>> {
    let events =
        server.events.infos(&viewer.rights, &*server.catalog.current().await?).into_iter().rev();
    let rows = events.map(|event| EventRow {
        at: event.happened / 1000,
        seen_by: event.seen_by,
        kind: event.kind,
        table: event.table,
        description: event.description,
    });
    Ok(rows.collect())
}

/// For ranges that hold a table with `filter` in its name.
///
/// # Errors
/// The catalog cannot be read.
pub async fn span_names(server: &Server, viewer: &Viewer, filter: &str) -> SqlResult<SpanNames> {
    let (catalog, filter) = (server.catalog.current().await?, filter.to_lowercase());
    let named = |table: &Arc<TableDescriptor>| {
        (Span::prefix(Key::table_prefix(table.id)), table_name(table, &catalog))
    };
    let mut tables: Vec<_> = catalog.tables().map(named).collect();
    tables.retain(|(_, name)| name.to_lowercase().contains(&filter));
    tables.sort_by(|a, b| a.0.start.cmp(&b.0.start));
    Ok(SpanNames { catalog, tables, filter, rights: viewer.rights.clone() })
}

impl SpanNames {
    /// `None` if the filter leaves it out.
    pub fn of(&self, span: &Span) -> Option<SpanName> {
        let from =
            &self.tables[self.tables.partition_point(|(table, _)| table.end <= span.start)..];
        let inside = &from[..from.partition_point(|(table, _)| table.overlaps(span))];
        (self.filter.is_empty() || !inside.is_empty()).then(|| SpanName {
            start_key: self.rights.readable_key(&span.start, &self.catalog),
            end_key: self.rights.readable_key(&span.end, &self.catalog),
            tables: inside.iter().take(TABLES_NAMED_MAX).map(|(_, name)| name.clone()).collect(),
            table_count: inside.len(),
        })
    }
}

/// `database.schema.table`
fn table_name(table: &TableDescriptor, catalog: &Catalog) -> String {
    let database = catalog.databases().find(|database| database.group == table.id.group);
    let schema = catalog.schema_name(table.schema).unwrap_or_default();
    format!("{}.{schema}.{}", database.map_or("", |database| &database.name), table.name)
}

/// The rows of `shanghai.jobs` that `viewer` may see.
///
/// # Errors
/// The system range is unavailable.
pub async fn jobs(server: &Server, viewer: &Viewer) -> SqlResult<Vec<JobInfo>> {
    store::infos(&*records::begin_reading(&*server.kv).await?, &viewer.rights, &server.timeline())
        .await
}
