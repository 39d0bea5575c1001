//! Builds DataFusion's physical plan from ours, node by node.

use super::distributed::Participant;
use super::exchange::{gathered, merged};
use super::kernel::Kernel;
use super::keys::KeyForm;
use super::source::{self, Feed, shared_scan};
use super::stage::{Plan, batch_of, checked, filtered, mapped, partitions, schema_of, stage};
use super::{join, sorting, subquery, top, widths};
use crate::arrays::arrow_type;
use crate::fault::from_sql;
use crate::runtime;
use crate::runtime_filter::{RuntimeFilter, RuntimeFilters};
use arrow::array::AsArray;
use arrow::compute::SortOptions;
use datafusion_common::{Result, internal_datafusion_err};
use datafusion_execution::SendableRecordBatchStream;
use datafusion_execution::config::SessionConfig;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion_physical_plan::sorts::sort::SortExec;
use datum::SqlType;
use executor::execution::{Input, QueryContext, SharedScan};
use executor::rows::counts;
use expr::{Expr, OwnedContext};
use futures::{StreamExt, TryStreamExt, stream};
use plan::SortKey;
use plan::physical::{Aggregate, Node, Op, Sort};
use plan::stack::with_stack;
use sql_base::memory;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Rows of one batch, unless they are wide.
pub const BATCH_ROWS: usize = 8192;

/// Operators below so many others run on the row executor, which guards the stack.
const DEPTH_MAX: usize = 64;

/// A sort under a LIMIT keeps only the first rows, up to so many.
pub(super) const TOP_ROWS_MAX: usize = 10_000;

/// Each partition sorts its own rows if all are expected to fit this share of the memory budget. A sort takes so many bytes more for each
/// row, and sets so many aside for spilling.
const SORTS_SHARE: usize = 3;
const SORTED_ROW_BYTES: usize = 48;
pub(super) const SORT_RESERVE_BYTES: usize = 10 << 20;

/// The fields of a node that the plan above reads.
pub(super) type Needed = BTreeSet<usize>;

/// A plan, and where the fields of its node are.
pub(super) struct Lowered {
    pub plan: Plan,
    /// `None` for a field that is not needed.
    pub slots: Vec<Option<Slot>>,
}

#[derive(Clone, Default)]
pub(super) struct Slot {
    /// The position in a batch.
    pub at: usize,
    /// It has the values of a table's column.
    pub is_stored: bool,
    /// Columns below that take runtime filters for it. Dropping their rows with some value drops only rows that have that value here.
    pub targets: Vec<(Arc<RuntimeFilters>, usize)>,
}

pub(super) struct Lowering {
    pub context: QueryContext,
    /// The running input of the root, if it has one.
    resumed: Option<Input>,
    depth: usize,
    /// The joins above the node that is being lowered.
    pub joins: usize,
    /// The average bytes of one row of each table that it reads, together.
    pub row_bytes: usize,
    /// The nearest sort or aggregate above takes its rows from several threads.
    pub is_parallel: bool,
    /// Some of the rows that it has lowered go to other nodes.
    pub has_exchange: bool,
}

impl Lowering {
    pub fn new(context: QueryContext, resumed: Option<Input>) -> Self {
        Self {
            context,
            resumed,
            depth: 0,
            joins: 0,
            row_bytes: 1,
            is_parallel: false,
            has_exchange: false,
        }
    }

    /// The batches have the fields of `root`.
    pub fn start(mut self, root: &Arc<Node>) -> Result<SendableRecordBatchStream> {
        let (fields, fragment) = (0..root.fields.len(), Participant::of(&self.context));
        let _turn = fragment.as_ref().map(|own| own.lowering.lock());
        let plan = self.lower(root, &fields.clone().collect())?.only(fields)?.plan;
        execute(plan, self.row_bytes)
    }

    pub fn lower(&mut self, node: &Arc<Node>, needed: &Needed) -> Result<Lowered> {
        from_sql(self.context.exec.check_cancel())?;
        if let Some(input) = self.resumed.take_if(|input| Arc::ptr_eq(&input.node, node)) {
            return Ok(source::lowered(vec![Feed::Rows(input)], &self.context, &node.fields));
        }
        self.depth += 1;
        let lowered = with_stack(|| self.operator(node, needed));
        self.depth -= 1;
        lowered
    }

    /// The input of a sort or aggregate.
    pub fn lower_input(
        &mut self,
        input: &Arc<Node>,
        needed: &Needed,
        is_parallel: bool,
    ) -> Result<Lowered> {
        let outer = std::mem::replace(&mut self.is_parallel, is_parallel);
        let lowered = self.lower(input, needed);
        self.is_parallel = outer;
        lowered
    }

    fn operator(&mut self, node: &Arc<Node>, needed: &Needed) -> Result<Lowered> {
        match &node.op {
            Op::Vectorized(input) => self.lower(input, needed),
            Op::Exchange(plan) => self.exchange(node, plan, needed),
            _ if self.depth > DEPTH_MAX => Ok(self.rows_of(node)),
            Op::Filter { input, predicate } => self.filter(input, predicate, needed),
            // The row executor calls volatile functions in the order of the select list.
            Op::Project { input, exprs }
                if !exprs.iter().any(|e| e.is_volatile() || may_widen(e)) =>
            {
                let exprs =
                    exprs.iter().enumerate().map(|(at, e)| needed.contains(&at).then_some(e));
                let exprs = Vec::from_iter(exprs);
                let input = self.lower(input, &reading(exprs.iter().flatten().copied()))?;
                input.project(&exprs, &self.context.eval)
            }
            Op::Join(plan) if join::is_hash_join(plan) => self.join(plan, needed),
            Op::Apply(plan) if subquery::is_uncorrelated(node, plan) => {
                self.subquery(node, plan, needed)
            }
            Op::Append(arms) if self.is_parallel && !arms.is_empty() => {
                self.append(node, arms, needed)
            }
            Op::Aggregate(plan) if is_plain(plan) => self.aggregate(plan, node.estimate.rows),
            Op::Sort(sort) if self.resumed.is_some() || is_whole_sort(sort) => {
                self.sort(sort, needed)
            }
            _ => Ok(self.rows_of(node)),
        }
    }

    /// A subplan that the row executor runs, in several copies if it is worth it.
    fn rows_of(&mut self, node: &Arc<Node>) -> Lowered {
        if let Op::Read(read) = &node.op {
            self.row_bytes +=
                self.context.exec.average_bytes(&read.table, read.columns.iter().copied());
        }
        let shared = self.is_parallel.then(|| shared_scan(node, &self.context)).flatten();
        let (copies, context) = match shared {
            Some((scan, copies)) => {
                (copies, self.context.sharing(Arc::new(SharedScan::new(scan, copies))))
            }
            None => (1, self.context.clone()),
        };
        source::lowered((0..copies).map(|_| Feed::open(node)).collect(), &context, &node.fields)
    }

    fn filter(&mut self, input: &Arc<Node>, predicate: &Expr, needed: &Needed) -> Result<Lowered> {
        let input = self.lower(input, &(needed | &reading([predicate])))?;
        let test = input.kernel(predicate, KeyForm::Itself, &self.context.eval)?;
        let (mut slots, kept) = compacted(input.slots, needed);
        if predicate.is_volatile() {
            forget_targets(&mut slots);
        }
        let schema = Arc::new(input.plan.schema().project(&kept)?);
        let plan = mapped(input.plan, schema, move |batch| {
            filtered(batch.project(&kept)?, test.values(&batch)?.as_boolean())
        });
        Ok(Lowered { plan, slots })
    }

    /// Each partition reads that partition of every arm in turn.
    fn append(&mut self, node: &Node, arms: &[Arc<Node>], needed: &Needed) -> Result<Lowered> {
        let (mut plans, mut slots) = (Vec::new(), vec![None::<Slot>; node.fields.len()]);
        let (row_bytes, mut widest) = (self.row_bytes, self.row_bytes);
        for arm in arms {
            self.row_bytes = row_bytes;
            let own = self.lower(arm, needed)?.only(needed.iter().copied())?;
            widest = widest.max(self.row_bytes);
            for (field, own) in needed.iter().zip(own.slots.into_iter().flatten()) {
                let all = slots[*field].get_or_insert(Slot {
                    at: own.at,
                    is_stored: true,
                    targets: Vec::new(),
                });
                all.is_stored &= own.is_stored && arm.fields[*field].ty == node.fields[*field].ty;
                all.targets.extend(own.targets);
            }
            plans.push(own.plan);
        }
        self.row_bytes = widest;
        let count = plans.iter().map(partitions).max().unwrap_or(1);
        let plan = stage(plans[0].schema(), count, move |partition, context| {
            let own = plans.iter().filter(|plan| partition < partitions(plan));
            let started = own.map(|plan| plan.execute(partition, context.clone()));
            Ok(stream::iter(Vec::from_iter(started)).try_flatten().boxed())
        });
        Ok(Lowered { plan, slots })
    }

    fn sort(&mut self, sort: &Sort, needed: &Needed) -> Result<Lowered> {
        let is_resumed = self.resumed.is_some();
        let needed = needed | &reading(sort.keys.iter().map(|key| &key.expr));
        let input = self.lower_input(&sort.input, &needed, sort.is_parallel)?;
        let (eval, bound) = (&self.context.eval, sort.bound.as_ref());
        let bound =
            bound.map(|(limit, offset)| counts(Some(limit), offset.as_ref(), &self.context));
        let kept =
            from_sql(bound.transpose())?.map(|(skip, count)| skip.saturating_add(count).max(1));
        // DataFusion's heap for the first rows cannot spill.
        let kept = kept.filter(|kept| *kept <= TOP_ROWS_MAX && !is_resumed && sort.is_parallel);
        let key = |key: &SortKey| {
            let form = KeyForm::ordering(key.expr.ty(), input.is_stored(&key.expr));
            let options = SortOptions { descending: key.descending, nulls_first: key.nulls_first };
            Ok(PhysicalSortExpr::new(input.physical(&key.expr, form, eval)?, options))
        };
        let keys = LexOrdering::new(sort.keys.iter().map(key).collect::<Result<Vec<_>>>()?);
        let keys = keys.ok_or_else(|| internal_datafusion_err!("a sort has no key"))?;
        let is_spread = kept.is_none() && self.sorts_on_all_cores(sort, &input);
        let plan = match kept {
            Some(kept) => top::thresholded(&input, &sort.keys[0], kept, !self.has_exchange, eval)?,
            None => input.plan,
        };
        let plan = if is_spread {
            let sorts = SortExec::new(keys.clone(), plan).with_preserve_partitioning(true);
            merged(sorting::of_any_width(sorts, &eval.facts), keys)
        } else {
            sorting::of_any_width(SortExec::new(keys, gathered(plan)).with_fetch(kept), &eval.facts)
        };
        let mut slots = input.slots;
        forget_targets(&mut slots);
        Ok(Lowered { plan: checked(plan, &eval.facts), slots })
    }

    /// Sorts that spill would compete for the budget, and their merge limits its batches only by the statistics of stored columns.
    fn sorts_on_all_cores(&self, sort: &Sort, input: &Lowered) -> bool {
        let (copies, mut fields) =
            (partitions(&input.plan), input.slots.iter().zip(&sort.input.fields));
        let bytes = sort.input.estimate.rows * (self.row_bytes + SORTED_ROW_BYTES) as f64;
        copies > 1
            && bytes + (copies * SORT_RESERVE_BYTES) as f64
                <= (memory::budget() / SORTS_SHARE) as f64
            && !sort.keys.iter().any(|key| may_widen(&key.expr))
            && fields.all(|(slot, field)| {
                let ty = &field.ty.ty;
                let is_known =
                    slot.as_ref().is_none_or(|slot| slot.is_stored && self.row_bytes > 1);
                is_known || *ty == SqlType::Numeric || !widths::is_unbounded(&arrow_type(ty))
            })
    }
}

impl Lowered {
    pub fn slot(&self, field: usize) -> Result<&Slot> {
        let slot = self.slots.get(field).and_then(Option::as_ref);
        slot.ok_or_else(|| internal_datafusion_err!("a plan has lost its column {field}"))
    }

    pub fn is_stored(&self, expr: &Expr) -> bool {
        matches!(expr, Expr::Column { index, .. } if self.slot(*index).is_ok_and(|slot| slot.is_stored))
    }

    /// `expr` over the positions of a batch.
    pub fn placed(&self, expr: &Expr) -> Result<Expr> {
        expr.columns().into_iter().try_for_each(|field| self.slot(field).map(drop))?;
        let mut placed = expr.clone();
        placed.map_columns(&|field| self.slot(field).map_or(0, |slot| slot.at));
        Ok(placed)
    }

    pub fn kernel(&self, expr: &Expr, form: KeyForm, eval: &OwnedContext) -> Result<Kernel> {
        Ok(Kernel::new(&self.placed(expr)?, form, eval))
    }

    pub fn physical(
        &self,
        expr: &Expr,
        form: KeyForm,
        eval: &OwnedContext,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(match (expr, form) {
            (Expr::Column { index, .. }, KeyForm::Itself) => {
                let at = self.slot(*index)?.at;
                Arc::new(Column::new(self.plan.schema().field(at).name(), at))
            }
            _ => Arc::new(self.kernel(expr, form, eval)?),
        })
    }

    /// Gives the scans below a filter for `field`.
    pub fn push_down(&self, field: usize, filter: &Arc<RuntimeFilter>) -> Result<()> {
        self.slot(field)?
            .targets
            .iter()
            .for_each(|(filters, position)| filters.add(*position, filter));
        Ok(())
    }

    /// A plan with one field for each of `exprs`. `None` is one that is not needed.
    pub fn project(self, exprs: &[Option<&Expr>], eval: &OwnedContext) -> Result<Self> {
        let (mut slots, mut kernels) = (vec![None; exprs.len()], Vec::new());
        for (field, expr) in exprs.iter().enumerate().filter_map(|(at, expr)| Some((at, (*expr)?)))
        {
            let origin = match expr {
                Expr::Column { index, .. } => self.slot(*index)?.clone(),
                _ => Slot::default(),
            };
            slots[field] = Some(Slot { at: kernels.len(), ..origin });
            kernels.push(self.kernel(expr, KeyForm::Itself, eval)?);
        }
        let schema = schema_of(kernels.iter().map(Kernel::arrow_type));
        let plan = mapped(self.plan, schema.clone(), move |batch| {
            let columns =
                kernels.iter().map(|kernel| kernel.values(&batch)).collect::<Result<_>>()?;
            batch_of(&schema, columns, batch.num_rows())
        });
        Ok(Self { plan, slots })
    }

    /// A plan whose fields and columns are `fields`, in this order.
    pub fn only(self, fields: impl Iterator<Item = usize>) -> Result<Self> {
        let mut slots =
            fields.map(|field| self.slot(field).cloned()).collect::<Result<Vec<_>>>()?;
        let numbered = slots.iter_mut().enumerate();
        let positions =
            Vec::from_iter(numbered.map(|(at, slot)| std::mem::replace(&mut slot.at, at)));
        let all = self.plan.schema();
        let schema = schema_of(positions.iter().map(|at| all.field(*at).data_type().clone()));
        let plan = mapped(self.plan, schema.clone(), move |batch| {
            batch_of(
                &schema,
                positions.iter().map(|at| batch.column(*at).clone()).collect(),
                batch.num_rows(),
            )
        });
        Ok(Self { plan, slots: slots.into_iter().map(Some).collect() })
    }
}

/// All rows of a plan whose tables have rows of `row_bytes` together.
pub(super) fn execute(plan: Plan, row_bytes: usize) -> Result<SendableRecordBatchStream> {
    let batch_rows = (memory::batch_bytes_max() / row_bytes).clamp(1, BATCH_ROWS);
    let mut config = SessionConfig::new().with_batch_size(batch_rows);
    config.options_mut().execution.skip_partial_aggregation_probe_rows_threshold = usize::MAX;
    join::configure(config.options_mut());
    gathered(plan).execute(0, runtime::task_context(config))
}

/// The fields that `exprs` read.
pub(super) fn reading<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> Needed {
    exprs.into_iter().flat_map(Expr::columns).collect()
}

/// The slots after a projection to the needed fields, and the positions that this takes.
pub(super) fn compacted(
    mut slots: Vec<Option<Slot>>,
    needed: &Needed,
) -> (Vec<Option<Slot>>, Vec<usize>) {
    let mut kept = Vec::new();
    for (field, slot) in slots.iter_mut().enumerate() {
        match slot {
            Some(slot) if needed.contains(&field) => {
                let at = kept.len();
                kept.push(std::mem::replace(&mut slot.at, at));
            }
            _ => *slot = None,
        }
    }
    (slots, kept)
}

/// For an operator that must see all rows of its input.
pub(super) fn forget_targets(slots: &mut [Option<Slot>]) {
    slots.iter_mut().flatten().for_each(|slot| slot.targets.clear());
}

/// Whether it computes values of any size. Only the row executor ends a batch when those have filled it.
pub(super) fn may_widen(expr: &Expr) -> bool {
    !matches!(expr, Expr::Column { .. })
        && *expr.sql_type() != SqlType::Numeric
        && widths::is_unbounded(&arrow_type(expr.sql_type()))
}

/// DataFusion cannot sort rows that have no column.
fn is_whole_sort(sort: &Sort) -> bool {
    sort.presorted == 0
        && (sort.bound.is_none() || sort.is_parallel)
        && sort.keys.iter().any(|key| !key.expr.columns().is_empty())
}

pub(super) fn is_plain(aggregate: &Aggregate) -> bool {
    aggregate.presorted.is_empty() && !(aggregate.groups.is_empty() && aggregate.calls.is_empty())
}
