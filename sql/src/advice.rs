//! Gathers the workload of all nodes, and hands it to the index advisor.
//!
//! It all runs within the statement that reads `shanghai.index_advice`, which is charged for the time and the memory.

use advisor::{Author, Budget, Database, IndexUse, Observed, Recorded};
use async_trait::async_trait;
use catalog::{Catalog, Oid, Privileges, Securable, TableDescriptor};
use core_domain::time::cluster_micros;
use datum::TypeContext;
use executor::execution::ExecContext;
use plan::optimize::Options;
use schema_changes::hypothetical::Hypothetical;
use session::Server;
use session::monitor::samples::Example;
use session::monitor::statements::StatementKey;
use session::server::services::AdviceService;
use session::server::workload::{self, WorkloadReport};
use settings::Actor;
use settings::registry::{SPECS, at, position};
use sql_error::{SqlError, SqlResult};
use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};
use system_tables::{AdviceInfo, StatementInfo, UsageInfo};

/// After so long, the advisor reports what it has found.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(15);
/// How long the list of edge nodes is waited for.
const EDGES_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Advisor;

struct StatementBudget<'a> {
    ctx: &'a ExecContext,
    started: Instant,
}

impl Budget for StatementBudget<'_> {
    fn check(&self) -> SqlResult<()> {
        self.ctx.check_cancel()
    }

    fn spent(&self) -> f64 {
        self.started.elapsed().div_duration_f64(SEARCH_TIME_MAX)
    }
}

#[async_trait]
impl AdviceService for Advisor {
    async fn advise(&self, server: &Server, ctx: &ExecContext) -> SqlResult<Vec<AdviceInfo>> {
        // Other sessions' statements mean neither this one's temporary tables nor its settings.
        let catalog = ctx.catalog.without_temporary();
        let observed = observe(server, &catalog, ctx).await?;
        let types = TypeContext {
            now: ctx.types.now,
            version: ctx.types.version,
            ..TypeContext::default()
        };
        let database = Database {
            catalog: &catalog,
            oid: ctx.database,
            optimizer: server.shared.optimizer,
            options: options(server),
            statistics: &|table: &TableDescriptor| server.shared.statistics.of(table),
            types: &types,
        };
        let budget = StatementBudget { ctx, started: Instant::now() };
        let report = advisor::advise(database, &observed, ctx.host.rights(), &budget)?;
        report.warnings.iter().for_each(|text| ctx.host.warn_once(text));
        Ok(report.advice)
    }

    fn index_bytes(&self, server: &Server, catalog: &Catalog, index: &Hypothetical) -> u64 {
        let database = Database {
            catalog,
            oid: catalog.table(index.table()).map_or(0, |table| table.database),
            optimizer: server.shared.optimizer,
            options: Options::default(),
            statistics: &|table: &TableDescriptor| server.shared.statistics.of(table),
            types: &TypeContext::default(),
        };
        advisor::index_bytes(index, database)
    }
}

/// Those of a session that has changed no setting.
fn options(server: &Server) -> Options {
    let settings = settings::Settings::new("", server.settings.current());
    executor::rows::planner_options(settings.effective(), &server.shared)
}

async fn observe(server: &Server, catalog: &Catalog, ctx: &ExecContext) -> SqlResult<Observed> {
    let ((recorded, a), (usage, b), (reports, c), edges) = tokio::join!(
        server.statements_of_all(),
        server.usage_of_all(),
        workload::reports(server, ctx.database),
        tokio::time::timeout(EDGES_TIMEOUT, server.edge_ids()),
    );
    let unheard = BTreeSet::from_iter([a, b, c].iter().flat_map(|own| own.nodes()));
    for node in &unheard {
        ctx.host.warn_once(&format!(
            "the index advice may lack the statements of node {node}, which does not answer, and calls no index unused"
        ));
    }
    // An edge node scans indexes too, and no node asks it for its counts.
    let has_no_edges = matches!(&edges, Ok(Ok(ids)) if ids.is_empty());
    let is_complete = unheard.is_empty() && has_no_edges;

    let mut examples = Vec::from_iter(reports.iter().flat_map(|report| &report.examples));
    // The slowest one comes last, and stays.
    examples.sort_by_key(|(_, took, _)| *took);
    let examples =
        HashMap::<_, _>::from_iter(examples.into_iter().map(|(key, _, own)| (*key, own)));
    let is_enforced = ctx.host.effective().identity.actor.is_enforced;
    let own = recorded.statements.into_iter().filter(|info| info.database == ctx.database);
    let statements = own.map(|info| {
        let key = StatementKey { role: info.role, database: info.database, id: info.id };
        let (example, actor) =
            (examples.get(&key).copied(), Actor { role: info.role, is_enforced });
        statement(info, example, author(actor, example, ctx.database, catalog))
    });

    let now = cluster_micros();
    let recorded_since = reports.iter().map(|report| report.statements_since).min().unwrap_or(now);
    Ok(Observed {
        statements: statements.collect(),
        statement_seconds: (now - recorded_since) as f64 / 1e6,
        index_uses: if is_complete { index_uses(&usage, &reports) } else { HashMap::new() },
        unused_before: now - unused_age_seconds(ctx)? * 1_000_000,
        nodes: reports.len() + unheard.len(),
    })
}

fn unused_age_seconds(ctx: &ExecContext) -> SqlResult<i64> {
    let seconds =
        position("unused_index_age").and_then(|at| ctx.host.settings().lock().get(at).parse().ok());
    seconds.ok_or_else(|| SqlError::internal("unused_index_age is no number"))
}

/// A node forgets its counts when it restarts, so they are complete only since the last start of any node.
fn index_uses(usage: &UsageInfo, reports: &[WorkloadReport]) -> HashMap<Oid, IndexUse> {
    let counted_since = reports.iter().map(|report| report.scans_since).max().unwrap_or(i64::MAX);
    let mut uses = HashMap::new();
    for (oid, first_seen) in reports.iter().flat_map(|report| &report.first_seen) {
        let since = counted_since.max(*first_seen);
        let own = uses.entry(*oid).or_insert(IndexUse { scans: usage.of([*oid]).scans, since });
        own.since = own.since.min(since);
    }
    uses
}

fn statement(info: StatementInfo, example: Option<&Example>, author: Author) -> Recorded {
    Recorded {
        query_id: info.id,
        calls: info.execution.count + info.errors,
        rows: info.rows,
        text: example.map_or_else(|| info.text.into(), |own| own.text.clone()),
        params: example.map(|own| own.params.clone()),
        author,
    }
}

/// Without an example, the search path is the one that the role's sessions begin with.
fn author(actor: Actor, example: Option<&Example>, database: Oid, catalog: &Catalog) -> Author {
    let name = actor.name(example.map_or("", |own| &own.user), catalog).to_owned();
    let mut stored = catalog.settings_for(database, actor.role).into_iter();
    let stored = stored.rfind(|(name, _)| *name == "search_path").map(|(_, value)| value);
    let path =
        example.map(|own| &*own.search_path).or(stored).unwrap_or(SPECS[at::SEARCH_PATH].default);
    let rights = actor.rights(database, catalog);
    let mut search_path = settings::search_path(path, &name);
    search_path.retain(|schema| {
        let schema = catalog.schema_oid(database, schema);
        schema.is_some_and(|oid| rights.has(Privileges::USAGE, Securable::Schema(oid), catalog))
    });
    Author { name, rights, search_path }
}
