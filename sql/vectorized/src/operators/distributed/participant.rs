//! One node's part of a run: an inbox for each exchange, and a task that produces its rows.
//!
//! A producer starts when this node first reads its exchange. By then the joins above have given their runtime filters to the scans
//! below. Other nodes need its rows even if this one never reads the exchange, as after an empty hash table. So starting one
//! producer starts all that come before it in the plan, and finishing one starts all that are below it.

use super::address;
use super::alignment::Owners;
use super::inbox::Inbox;
use super::layout::Layout;
use super::messages::{End, Failure, Report, RunId, Shares, Team};
use super::runs::Runs;
use crate::fault::into_sql;
use crate::operators::Engine;
use crate::operators::kernel::Kernel;
use crate::operators::keys::KeyForm;
use crate::operators::lower::{Lowering, execute};
use crate::operators::partitioner::{Partitioner, Rule};
use crate::operators::spool::Spool;
use crate::operators::stage::Plan;
use core_domain::{Key, NodeId, Span};
use datafusion_common_runtime::SpawnedTask;
use datafusion_physical_expr::PhysicalExpr;
use executor::execution::{ExecContext, Fragment, QueryContext};
use expr::{Expr, OwnedContext};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use plan::physical::{Division, Exchange, Node, Op, Routing};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::any::Any;
use std::collections::{BTreeMap, HashMap};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::sync::watch;

const BY_HASH: Rule = Rule::Hash { seed: 0 };

pub struct Participant {
    pub(super) run: RunId,
    pub(super) runs: Arc<Runs>,
    /// Ascending.
    pub workers: Vec<NodeId>,
    /// Of the aligned reads, by the numbers of their nodes.
    owners: BTreeMap<usize, Owners>,
    pub(super) layout: Arc<Layout>,
    /// By the addresses of the reads.
    shares: HashMap<usize, Vec<Span>>,
    pub(super) inboxes: Vec<Inbox>,
    /// Held while a part of the plan is lowered, so that each producer is lowered once.
    pub lowering: Mutex<()>,
    /// `None` after [`stop`](Self::stop). All that refers back to the participant is in here.
    running: Mutex<Option<Running>>,
    failure: watch::Sender<Option<Failure>>,
}

struct Running {
    context: QueryContext,
    producers: Vec<Producer>,
    tasks: Vec<SpawnedTask<()>>,
}

enum Producer {
    Unlowered,
    /// With the bytes of its tables' rows.
    Lowered(Plan, usize),
    /// Or it is not this node's to run.
    Started,
}

impl Fragment for Participant {
    fn share(&self, read: &Arc<Node>) -> Vec<Span> {
        self.shares.get(&address(read)).cloned().unwrap_or_default()
    }
}

impl Participant {
    /// `None` outside the part of a distributed plan that workers run.
    pub fn of(context: &QueryContext) -> Option<Arc<Self>> {
        let fragment: Arc<dyn Any + Send + Sync> = context.fragment.clone()?;
        Some(fragment.downcast().expect("no other type implements Fragment"))
    }

    pub(super) fn new(
        (run, Team { workers, owners }): (RunId, Team),
        layout: Arc<Layout>,
        shares: Shares,
        exec: &Arc<ExecContext>,
    ) -> Arc<Self> {
        let runs = Engine::of(exec.host.shared()).runs.clone();
        let (mut inboxes, mut producers) = (Vec::new(), Vec::new());
        for exchange in &layout.exchanges {
            let is_fed = exchange.plan.is_from_coordinator;
            let is_own = !is_fed && workers.contains(&runs.node);
            producers.push(if is_own { Producer::Unlowered } else { Producer::Started });
            inboxes.push(Inbox::new(if is_fed {
                std::slice::from_ref(&run.coordinator)
            } else {
                &workers
            }));
        }
        let looked_up = layout.reads().filter(|(_, read)| read.division == Division::Whole);
        let tables = looked_up.map(|(_, read)| Span::prefix(Key::table_prefix(read.table.id)));
        let expected = Vec::from_iter(shares.values().flatten().cloned().chain(tables));
        exec.txn.committed().into_iter().for_each(|store| store.expect_reads(&expected));
        let by_address =
            |(number, spans)| Some((address(layout.nodes.get::<usize>(number)?), spans));
        let participant = Arc::new(Self {
            shares: shares.into_iter().filter_map(by_address).collect(),
            run,
            runs,
            workers,
            owners,
            layout,
            inboxes,
            lowering: Mutex::default(),
            running: Mutex::default(),
            failure: watch::Sender::default(),
        });
        let context = QueryContext::new(exec.clone()).in_fragment(participant.clone());
        *participant.running.lock() = Some(Running { context, producers, tasks: Vec::new() });
        participant
    }

    /// If the join that hashes the rows of `node` keeps only this node's part of them: which that is.
    pub(in crate::operators) fn kept_part(
        &self,
        node: &Node,
        eval: &OwnedContext,
    ) -> Option<(Partitioner, usize)> {
        let Op::Exchange(exchange) = &node.op else { return None };
        let Routing::BroadcastAndKeep(keys) = &exchange.routing else { return None };
        let part = self.workers.iter().position(|own| *own == self.runs.node)?;
        Some((self.partitioner(exchange, keys, BY_HASH, eval), part))
    }

    fn partitioner(
        &self,
        exchange: &Exchange,
        keys: &[Expr],
        rule: Rule,
        eval: &OwnedContext,
    ) -> Partitioner {
        let kernel = |key: &Expr| {
            let mut placed = key.clone();
            placed.map_columns(&|field| exchange.columns.partition_point(|own| *own < field));
            let form = KeyForm::equality(key.ty(), false);
            Arc::new(Kernel::new(&placed, form, eval)) as Arc<dyn PhysicalExpr>
        };
        Partitioner { keys: keys.iter().map(kernel).collect(), count: self.workers.len(), rule }
    }

    fn repartitioner(&self, number: usize, eval: &OwnedContext) -> SqlResult<Option<Partitioner>> {
        let exchange = &self.layout.exchanges[number].plan;
        Ok(match &exchange.routing {
            Routing::Repartition(keys) => Some(self.partitioner(exchange, keys, BY_HASH, eval)),
            Routing::ToOwner(key) => {
                let unowned = || SqlError::internal("the keys of an exchange have no owners");
                let rule = self.by_owners(number).ok_or_else(unowned)?;
                Some(self.partitioner(exchange, std::slice::from_ref(&**key), rule, eval))
            }
            Routing::Gather | Routing::Broadcast | Routing::BroadcastAndKeep(_) => None,
        })
    }

    fn by_owners(&self, exchange: usize) -> Option<Rule> {
        let Owners(intervals) = self.owners.get(&self.layout.read_that_probes(exchange)?)?;
        let with_part =
            |(first, node): &(i64, NodeId)| Some((*first, self.workers.binary_search(node).ok()?));
        intervals.iter().map(with_part).collect::<Option<_>>().map(Rule::Intervals)
    }

    /// The caller must hold `lowering`.
    pub(super) fn is_unlowered(&self, number: usize) -> bool {
        let running = self.running.lock();
        running.as_ref().is_some_and(|own| matches!(own.producers[number], Producer::Unlowered))
    }

    pub(super) fn keep_lowered(&self, number: usize, plan: Plan, row_bytes: usize) {
        if let Some(running) = &mut *self.running.lock() {
            running.producers[number] = Producer::Lowered(plan, row_bytes);
        }
    }

    /// Starts the producers of the exchanges up to `last`.
    pub(super) fn start(self: &Arc<Self>, last: usize) {
        let _turn = self.lowering.lock();
        for number in 0..=last {
            let take = |own: &mut Running| {
                (
                    std::mem::replace(&mut own.producers[number], Producer::Started),
                    own.context.clone(),
                )
            };
            let Some((producer, context)) = self.running.lock().as_mut().map(take) else { return };
            let lowered = match producer {
                Producer::Started => continue,
                Producer::Lowered(plan, row_bytes) => Ok((plan, row_bytes)),
                Producer::Unlowered => {
                    let mut lowering = Lowering::new(context.clone(), None);
                    let lowered = lowering.sent_rows(&self.layout.exchanges[number].plan);
                    lowered.map(|own| (own.plan, lowering.row_bytes)).map_err(into_sql)
                }
            };
            self.spawn(self.clone().produce(number, lowered, context));
        }
    }

    async fn produce(
        self: Arc<Self>,
        number: usize,
        lowered: SqlResult<(Plan, usize)>,
        context: QueryContext,
    ) -> Result<(), Failure> {
        let (plan, row_bytes) = lowered?;
        let batches = plan::stack::with_stack(|| execute(plan, row_bytes)).map_err(into_sql)?;
        let is_reported = number == 0 && self.runs.node != self.run.coordinator;
        let end = || {
            self.start(self.layout.exchanges[number].last_below);
            if is_reported { End::Reported(self.report(&context.exec)) } else { End::Complete }
        };
        self.send(number, batches.boxed(), self.repartitioner(number, &context.eval)?, end).await
    }

    /// Sends rows that the coordinator has computed.
    pub(super) fn feed(
        self: &Arc<Self>,
        number: usize,
        (rows, end): (Arc<Spool>, End),
        eval: &OwnedContext,
    ) {
        let (own, partitioner) = (self.clone(), self.repartitioner(number, eval));
        self.spawn(async move { own.send(number, rows.batches(), partitioner?, || end).await });
    }

    /// Runs `work` until the run ends. Its failure is that of the run.
    pub(super) fn spawn(
        self: &Arc<Self>,
        work: impl Future<Output = Result<(), Failure>> + Send + 'static,
    ) {
        let own = self.clone();
        let task = async move {
            match AssertUnwindSafe(work.boxed()).catch_unwind().await {
                Ok(Ok(())) => {}
                Ok(Err(failure)) => own.fail(failure),
                Err(_) => own.fail(SqlError::internal("a part of a query has panicked").into()),
            }
        };
        if let Some(running) = &mut *self.running.lock() {
            let task = telemetry::trace::inherit(sql_base::cpu::supervised(task));
            running.tasks.push(SpawnedTask::spawn(task));
        }
    }

    fn report(&self, exec: &ExecContext) -> Report {
        let nodes = self.layout.nodes.iter().enumerate();
        let actuals =
            nodes.filter_map(|(number, node)| Some((number, exec.profile.as_ref()?.of(node)?)));
        Report { replicas: exec.txn.statement().guarantee.replicas, actuals: actuals.collect() }
    }

    /// Only the first failure counts.
    fn fail(&self, failure: Failure) {
        self.failure.send_modify(|first| _ = first.get_or_insert(failure));
    }

    pub(super) async fn failure(&self) -> Failure {
        let mut failures = self.failure.subscribe();
        loop {
            if let Some(failure) = failures.borrow_and_update().clone() {
                return failure;
            }
            // The sender lives as long as `self`.
            let _ = failures.changed().await;
        }
    }

    /// Ends its tasks, and frees its rows.
    pub(super) fn stop(&self) {
        let error =
            SqlError::new(sqlstate::QUERY_CANCELED, "the run of a distributed query has ended");
        self.fail(error.clone().into());
        let running = self.running.lock().take();
        drop(running);
        self.inboxes.iter().for_each(|inbox| inbox.close(&error));
    }
}
