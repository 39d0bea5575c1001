//! EXPLAIN: a statement's plan in PostgreSQL's shape, and with ANALYZE what each node did.
//!
//! ```text
//! statement.rs  finds the physical plans of a statement, and describes what is outside them
//! operators.rs  describes a physical plan as a tree of `Entry`
//! scans.rs      reads of tables, with their index conditions
//! joins.rs      joins and subqueries
//! exchanges.rs  distributed plans
//! hints.rs      what became of hints and pins
//! calls.rs      the text of aggregate calls, window calls and sort keys
//! entry.rs      `Entry`: one node of the output, in no particular format
//! output.rs     the TEXT and JSON formats
//! markup.rs     the YAML and XML formats
//! ```
//!
//! Operators that PostgreSQL does not have as nodes (Filter, Project, Apply, With) are folded into
//! the node below them. `docs/guides/explain.md` describes the output.

mod calls;
mod entry;
mod exchanges;
mod hints;
mod joins;
mod markup;
mod operators;
mod output;
mod scans;
mod searches;
mod statement;

use crate::dispatch::{Produced, run_rows, with_values};
use crate::execution::ExecContext;
use crate::profile::{Actual, Profile};
use crate::write::provisional::begins_hints;
use catalog::Catalog;
use core_domain::{ConsistencyLevel, Guarantee, Key, NodeId, RoundTrips, Span};
use entry::{Entry, Relationship};
use hints::Remarks;
use operators::Describer;
use output::Report;
use plan::steering::Steering;
use plan::{DdlPlan, ExplainOptions, ExplainPlan, Plan, Planned, RelationUse, Tag};
use sql_error::SqlResult;
use statement::Part;
use std::sync::Arc;
use std::time::{Duration, Instant};
use syntax::options::ExplainFormat;

/// Returns the lines of the TEXT format, or the one document of another format.
///
/// `uses`: the relations that the explained statement names.
pub async fn execute(
    plan: &ExplainPlan,
    uses: &[RelationUse],
    ctx: &Arc<ExecContext>,
) -> SqlResult<Vec<String>> {
    let planned = query_of(plan);
    let report = match plan.options.analyze {
        true => analyze(planned, plan.options, None, ctx).await?,
        false => estimate(&plan.plan, planned, uses, plan.options, ctx).await?,
    };
    Ok(lines(&report, plan.options))
}

/// The same for a statement that is bound on `catalog`, which has hypothetical indexes. It runs nothing, whatever its options are.
pub async fn assuming(
    plan: &ExplainPlan,
    whole: &Planned,
    catalog: Arc<Catalog>,
    ctx: &ExecContext,
) -> SqlResult<Vec<String>> {
    let pin = ctx.steering.as_ref().and_then(|steering| steering.pin().cloned());
    let steering = whole.steerable.clone().map(|own| Arc::new(Steering::new(own, pin)));
    let (ctx, uses) = (Arc::new(ExecContext { steering, ..ctx.assuming(catalog) }), &whole.uses);
    Ok(lines(&estimate(&plan.plan, query_of(plan), uses, plan.options, &ctx).await?, plan.options))
}

/// The part of the explained statement that has a plan to show.
fn query_of(plan: &ExplainPlan) -> &Planned {
    match &plan.plan.plan {
        Plan::DeclareCursor(cursor) => &cursor.query,
        Plan::Ddl(ddl) => match &**ddl {
            DdlPlan::CreateTableAs { query, .. } => query,
            _ => &plan.plan,
        },
        _ => &plan.plan,
    }
}

/// EXPLAIN ANALYZE of a CREATE TABLE AS. `table`: the new one, with the catalog that has it; `None` for WITH NO DATA.
pub async fn fill_table(
    table: Option<(u32, &Arc<Catalog>)>,
    query: &Planned,
    options: ExplainOptions,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Vec<String>> {
    let report = match table {
        Some(_) => analyze(query, options, table, ctx).await?,
        None => estimate(query, query, &[], options, ctx).await?,
    };
    Ok(lines(&report, options))
}

/// Plans each query of a statement, so that a pin that does not fit one of them is skipped for all.
pub fn check_pin(plan: &Plan, ctx: &ExecContext) {
    // The execution meets an error again, where it can report it.
    let _ = Part::of(plan.innermost(), ctx);
}

/// One thing that a schema change does to a relation.
pub struct Action {
    /// `Rewrite`, `Lock`.
    pub kind: &'static str,
    pub relation: String,
    pub details: Vec<(&'static str, String)>,
}

/// EXPLAIN of a schema change. `mode` says whether writers go on.
pub fn schema_change(mode: &str, actions: Vec<Action>, options: ExplainOptions) -> Vec<String> {
    let mut root = Entry::new("Schema Change").detail("Mode", mode);
    for Action { kind, relation, details } in actions {
        let entry = Entry::titled(kind, format!("{kind} on {relation}"));
        let entry = entry.identified("Relation Name", relation);
        let entry = details.into_iter().fold(entry, |entry, (name, text)| entry.detail(name, text));
        root = root.child(Relationship::Member, entry);
    }
    let guarantee = Guarantee::default();
    let remarks = Remarks::default();
    lines(&Report { root, guarantee, remarks, planning: Duration::ZERO, execution: None }, options)
}

/// `query`: the part of `statement` that has a plan to show.
async fn estimate(
    statement: &Planned,
    query: &Planned,
    uses: &[RelationUse],
    options: ExplainOptions,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Report> {
    let without_values = options.generic.then(|| Arc::new(ctx.with_params(Vec::new())));
    let ctx = without_values.as_ref().unwrap_or(ctx);
    let asked = ctx.host.effective().consistency;
    let guarantee = planned_guarantee(statement, uses, asked, ctx).await?;
    let start = Instant::now();
    let part = Part::of(&query.plan, ctx)?;
    let placed = exchanges::placed(&part, ctx).await;
    let planning = start.elapsed();
    let mut describer = Describer::new(ctx, None, options.verbose);
    describer.placed = placed;
    let root = describer.part(&part)?;
    Ok(Report { root, guarantee, remarks: Remarks::of(options, ctx), planning, execution: None })
}

fn lines(report: &Report, options: ExplainOptions) -> Vec<String> {
    match options.format {
        ExplainFormat::Text => output::text(report, options),
        ExplainFormat::Json => vec![output::document(report, options, output::Json::default())],
        ExplainFormat::Yaml => vec![output::document(report, options, markup::Yaml::default())],
        ExplainFormat::Xml => vec![output::document(report, options, markup::Xml::default())],
    }
}

/// Runs the statement with a profile. Its rows go `into` a new table, or are discarded.
async fn analyze(
    planned: &Planned,
    options: ExplainOptions,
    into: Option<(u32, &Arc<Catalog>)>,
    ctx: &ExecContext,
) -> SqlResult<Report> {
    let asked = ctx.host.effective().consistency;
    let profile = Arc::new(Profile::default());
    let mut ctx = Arc::new(ctx.profiled(profile.clone()));
    let start = Instant::now();
    let mut planning = Duration::ZERO;

    // The body is planned for the values of the subqueries that come first, so these run before.
    let mut body = &planned.plan;
    let mut values = None;
    if let Plan::WithValues { first, queries, body: rest } = body {
        values = Some((*first, Part::all(queries, &ctx)?));
        planning += start.elapsed();
        ctx = with_values(*first, queries, &ctx).await?;
        body = &**rest;
    }
    let planning_start = Instant::now();
    let mut part = Part::of(body, &ctx)?;
    planning += planning_start.elapsed();
    if let Some((first, queries)) = values {
        part = Part::WithValues { first, queries, body: Box::new(part) };
    }

    let whole = match into {
        Some((table, catalog)) => {
            let began = Instant::now();
            let rows = crate::fill::fill_table(table, body, catalog, &ctx).await?;
            let total = began.elapsed();
            Actual { loops: 1, rows, startup: total, total, ..Actual::default() }
        }
        None => run(body, planned.tag, &ctx).await?,
    };
    let execution = Some(start.elapsed().saturating_sub(planning));
    let mut root = Describer::new(&ctx, Some(&*profile), options.verbose).part(&part)?;
    root.measure_as_statement(whole);
    Ok(Report {
        root,
        guarantee: Guarantee {
            asked,
            round_trips: RoundTrips::current(),
            ..ctx.txn.statement().guarantee
        },
        remarks: Remarks::of(options, &ctx),
        planning,
        execution,
    })
}

/// Counts the rows that `plan` returns or changes.
async fn run(plan: &Plan, tag: Tag, ctx: &Arc<ExecContext>) -> SqlResult<Actual> {
    let start = Instant::now();
    let mut startup = None;
    let rows = match run_rows(plan, tag, ctx).await? {
        Produced::Stream(mut rows) => {
            let mut count = 0;
            while let Some(batch) = rows.next(10_000).await? {
                startup.get_or_insert_with(|| start.elapsed());
                count += batch.len() as u64;
            }
            count
        }
        Produced::Written(written) => written.count,
    };
    let total = start.elapsed();
    Ok(Actual { loops: 1, rows, startup: startup.unwrap_or(total), total, ..Actual::default() })
}

/// The receipt as it will be, with the nodes that hold the rows.
async fn planned_guarantee(
    planned: &Planned,
    uses: &[RelationUse],
    asked: ConsistencyLevel,
    ctx: &ExecContext,
) -> SqlResult<Guarantee> {
    let mut guarantee = Guarantee { asked, ..ctx.txn.statement().guarantee };
    let is_provisional = asked == ConsistencyLevel::Eventual && begins_hints(planned, &ctx.catalog);
    if planned.plan.writes() && !is_provisional {
        guarantee.served = ConsistencyLevel::Strong;
        guarantee.staleness = Duration::ZERO;
        guarantee.replicas.clear();
    }
    let tables = uses.iter().filter_map(|used| ctx.catalog.table(used.relation));
    let spans: Vec<Span> = tables.map(|table| Span::prefix(Key::table_prefix(table.id))).collect();
    let here = ctx.host.node();
    let ranges = match guarantee.served {
        ConsistencyLevel::Strong => ctx.host.all_ranges().await,
        ConsistencyLevel::Causal | ConsistencyLevel::Eventual => ctx.host.local_ranges(),
    };
    for range in ranges {
        let node = match guarantee.served {
            ConsistencyLevel::Strong => range.leader.map(NodeId),
            // It has a replica here.
            ConsistencyLevel::Causal | ConsistencyLevel::Eventual => Some(here),
        };
        if let Some(node) = node
            && spans.iter().any(|span| span.overlaps(&range.span))
            && !guarantee.replicas.contains(&node)
        {
            guarantee.replicas.push(node);
        }
    }
    Ok(guarantee)
}
