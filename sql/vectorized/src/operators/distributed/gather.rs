//! The coordinator of a run.
//!
//! ```text
//! compute its own inputs ─▶ assign spans ─▶ start the workers ─▶ hold their rows until all have ended
//!                               ▲                                        │ a node fails
//!                               └──────────── without that node ─────────┘
//! ```

use super::layout::{Layout, Numbered};
use super::messages::{
    End, Failure, Report, Request, RunId, SentPlan, Shares, Start, Team, is_node_error,
};
use super::participant::Participant;
use super::scans::{self, Assignment};
use super::{placer, shared_snapshot};
use crate::fault::into_sql;
use crate::operators::Engine;
use crate::operators::lower::{Lowering, execute};
use crate::operators::spool::Spool;
use core_domain::probes::CodeProbe;
use core_domain::{NodeId, RoundTrips};
use executor::execution::{ExecContext, QueryContext};
use futures::TryStreamExt;
use plan::physical::{Node, Op};
use plan::stack::with_stack;
use sql_base::memory;
use sql_error::{SqlError, SqlResult};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// After so many failed runs, the coordinator reads all rows itself.
const FAILURES_MAX: usize = 2;
/// Each of its inputs keeps at most this share of the memory budget.
const INPUT_SHARE: usize = 16;
/// Those that steer how a plan runs.
const SENT_SETTINGS: [&str; 4] =
    ["column_cache", "executor", "max_parallel_workers_per_gather", "parallel_setup_cost"];

/// The rows of an exchange that come from the coordinator, by its number.
type Inputs = BTreeMap<usize, (Arc<Spool>, End)>;

/// Ends the run on all nodes when it is dropped.
struct Running(Arc<Participant>);

/// All rows of a Gather.
pub(super) async fn run(gather: Arc<Node>, context: QueryContext) -> SqlResult<Spool> {
    let (layout, exec) = (Arc::new(Layout::of(&gather)), &context.exec);
    let (runs, mut inputs) = (&Engine::of(exec.host.shared()).runs, Inputs::new());
    for (number, exchange) in layout.exchanges.iter().enumerate() {
        if exchange.plan.is_from_coordinator {
            inputs.insert(number, read_input(exchange, &context).await?);
        }
    }
    let (mut culprits, mut failures) = (BTreeSet::new(), 0);
    loop {
        let excluded = (failures < FAILURES_MAX).then_some(&culprits);
        let assignment = scans::assign(&layout, excluded, exec).await?;
        let shares = &assignment.shares;
        // Also a run that fails has read: its error may depend on the rows.
        if let Some(store) = exec.txn.committed() {
            let spans = shares.values().flat_map(Shares::values).flatten().cloned().collect();
            store.note_shared_reads(spans, &[]);
        }
        let is_alone = shares.keys().all(|node| *node == runs.node);
        let Failure { error, culprit } =
            match attempt(&layout, &assignment, &inputs, &context).await {
                Ok((rows, reports)) => {
                    runs.outcomes
                        .with_label_values(&[if is_alone { "local" } else { "completed" }])
                        .inc();
                    CodeProbe::QueryDistributed.reach_if(!is_alone);
                    note_success(&layout, shares, reports, failures, exec);
                    return Ok(rows);
                }
                Err(failure) => failure,
            };
        // Alone, this node needs no memory for exchanges.
        let culprit = culprit.or(error.sqlstate.starts_with("53").then_some(runs.node));
        let Some(culprit) = culprit.filter(|_| !is_alone) else { return Err(error) };
        exec.check_cancel()?;
        tracing::info!(
            target: "sql::exec::relational::distributed::gather",
            node = culprit.0, %error, "a distributed query runs again without a node"
        );
        runs.outcomes.with_label_values(&["repeated"]).inc();
        CodeProbe::DistributedPartRepeated.reach();
        culprits.insert(culprit);
        failures += 1;
    }
}

/// A subquery may fail and yet not be needed, so an error about its rows is passed on to its readers.
async fn read_input(exchange: &Numbered, context: &QueryContext) -> SqlResult<(Arc<Spool>, End)> {
    let mut rows = Spool::new(memory::budget() / INPUT_SHARE);
    let read = async {
        let mut lowering = Lowering::new(context.clone(), None);
        let plan = lowering.sent_rows(&exchange.plan)?.plan;
        let mut batches = with_stack(|| execute(plan, lowering.row_bytes))?;
        while let Some(batch) = plan::stack::Deep::new(Box::pin(batches.try_next())).await? {
            rows.push(batch)?;
        }
        Ok(())
    };
    // A WITH query that has failed must not be read on by others.
    let can_wait = |error: &SqlError| {
        !is_node_error(&error.sqlstate)
            && !placer::has_node(&exchange.plan.input, |node| matches!(node.op, Op::WithRef { .. }))
    };
    match read.await.map_err(into_sql) {
        Ok(()) => Ok((Arc::new(rows), End::Complete)),
        Err(error) if can_wait(&error) => Ok((Arc::default(), End::Failed(error.into()))),
        Err(error) => Err(error),
    }
}

async fn attempt(
    layout: &Arc<Layout>,
    Assignment { shares, owners }: &Assignment,
    inputs: &Inputs,
    context: &QueryContext,
) -> Result<(Spool, Vec<Report>), Failure> {
    let exec = &context.exec;
    let team = Team { workers: shares.keys().copied().collect(), owners: owners.clone() };
    let (runs, trips) = (&Engine::of(exec.host.shared()).runs, RoundTrips::current());
    let run = RunId { coordinator: runs.node, number: core_domain::random() };
    let own = shares.get(&runs.node).cloned().unwrap_or_default();
    let running = Running(Participant::new((run, team.clone()), layout.clone(), own, exec));
    let participant = &running.0;
    runs.add(participant, || ());
    if team.workers != [runs.node] {
        let start = start_message(run, team, layout, exec)?;
        for (node, shares) in shares.iter().filter(|(node, _)| **node != runs.node) {
            let start = Box::new(Start { shares: shares.clone(), ..start.clone() });
            participant.spawn(supervise(participant.clone(), *node, start));
        }
        trips.add(1);
    }
    inputs.iter().for_each(|(number, rows)| participant.feed(*number, rows.clone(), &context.eval));
    participant.start(0);
    tokio::select! {
        biased;
        complete = participant.inboxes[0].complete() => Ok(complete?),
        failure = participant.failure() => Err(failure),
    }
}

fn start_message(run: RunId, team: Team, layout: &Layout, exec: &ExecContext) -> SqlResult<Start> {
    let shared = shared_snapshot(exec);
    let (_, snapshot) = shared.ok_or_else(|| SqlError::internal("a snapshot cannot be shared"))?;
    let setting = |name: &str| Ok((name.to_owned(), exec.host.settings().lock().show(name)?));
    Ok(Start {
        run,
        team,
        plan: SentPlan::new(layout)?,
        shares: Shares::new(),
        database: exec.database,
        role: sql_base::resources::current_consumer().map_or(0, |own| own.account.role()),
        txn: exec.txn.id().0,
        snapshot,
        types: (*exec.types).clone(),
        statement_timestamp: exec.statement_timestamp,
        settings: SENT_SETTINGS.into_iter().map(setting).collect::<SqlResult<_>>()?,
        is_profiled: exec.profile.is_some(),
    })
}

/// Returns only when the worker has failed.
async fn supervise(
    participant: Arc<Participant>,
    worker: NodeId,
    start: Box<Start>,
) -> Result<(), Failure> {
    let (mut request, run) = (Request::Start(start), participant.run);
    loop {
        if let Err(Failure { error, culprit }) = participant.runs.call(worker, &request).await {
            // A worker that cannot reach the coordinator is of no use.
            let culprit = culprit.map(|node| if node == run.coordinator { worker } else { node });
            return Err(Failure { error, culprit });
        }
        request = Request::Poll(run);
    }
}

fn note_success(
    layout: &Layout,
    shares: &BTreeMap<NodeId, Shares>,
    reports: Vec<Report>,
    failures: usize,
    exec: &ExecContext,
) {
    if let Some(profile) = &exec.profile {
        profile.note_run(&layout.nodes[0], shares.keys().copied().collect(), failures);
        for (number, more) in reports.iter().flat_map(|report| &report.actuals) {
            let node = layout.nodes.get(*number).into_iter();
            node.for_each(|node| profile.record(node, |actual| actual.add_parallel(more)));
        }
    }
    let replicas = BTreeSet::from_iter(reports.into_iter().flat_map(|report| report.replicas));
    if let Some(store) = exec.txn.committed() {
        store.note_shared_reads(Vec::new(), &Vec::from_iter(replicas));
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Participant { run, runs, workers, .. } = &*self.0;
        runs.end(*run);
        // A worker that this does not reach ends its part for lack of polls.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        for worker in workers.iter().filter(|node| **node != runs.node) {
            let (runs, worker, request) = (runs.clone(), *worker, Request::End(*run));
            runtime.spawn(async move { runs.call(worker, &request).await.is_ok() });
        }
    }
}
