//! What building a physical plan keeps track of: where each column is, and which ones come from an outer query.

use super::keyed::Driver;
use crate::access::terms::FOREIGN;
use crate::cost::{self, Wanted};
use crate::decisions::{self, Decision, Decisions, Way};
use crate::estimate::Estimator;
use crate::guide::Penalty;
use crate::logical::{Col, Output, Query, Scan};
use crate::read::Best;
use datum::SqlType;
use expr::Expr;
use plan::conditions::reads;
use plan::hints::{Feature, Hints};
use plan::optimize::{Environment, Executor};
use plan::physical::{Division, Estimate, Node, Op, Read, WithQuery};
use plan::{Access, CteId, Field, Subqueries};
use sql_error::{SqlError, sqlstate};
use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use syntax::Result;

/// The rows of a subplan are kept between the executions of a subquery only if they are estimated at no more than this.
const KEPT_ROWS_MAX: f64 = 100_000.0;

/// A cursor reads so many rows when it is declared.
const CURSOR_ROWS_MIN: f64 = 1000.0;

const LARGE_VALUE_BYTES: f64 = 4096.0;

/// A finished subplan.
#[derive(Clone)]
pub(super) struct Built {
    pub node: Arc<Node>,
    /// Its columns, by position.
    pub layout: Vec<Col>,
    /// So many of the wanted sort keys are in order.
    pub sorted: usize,
}

pub(super) struct Builder<'a> {
    pub estimator: Estimator<'a>,
    pub decisions: Decisions,
    /// The estimated rows of WITH queries.
    pub with_rows: HashMap<CteId, f64>,
    /// How many subqueries and recursive terms lie around what is being built: it may run many times.
    pub loops: usize,
    /// How often it is expected to run for the rows of the subqueries around it.
    pub runs: f64,
    /// The estimated memory of the transient indexes so far.
    pub transient_bytes: f64,
    /// One for each keyed subplan around, the nearest last.
    pub drivers: Vec<Driver>,
    /// Counts their reads so far.
    pub keyed_reads: usize,
    /// Counts the volatile expressions so far.
    pub volatile: usize,
    /// Counts the locks and the references to WITH queries so far.
    pub stateful: usize,
    /// Counts the locks alone.
    pub locks: usize,
    /// The estimated cost of the scans of inverted and vector indexes so far, which threads cannot share.
    pub search_cost: f64,
    /// One for each subquery around, the nearest last.
    frames: Vec<Frame>,
    /// Subplans within loops that run only once, each with the cost that its references leave out.
    hoisted: Vec<(WithQuery, f64)>,
    /// By column: its position in the last layout that had it.
    positions: Vec<usize>,
    /// A column that was read where it does not exist.
    lost: Option<Col>,
}

#[derive(Default)]
struct Frame {
    /// The outer columns that the subquery reads.
    bindings: Vec<Col>,
    references: usize,
}

/// A whole plan.
pub(crate) struct Finished {
    pub root: Arc<Node>,
    /// `root` without the subplans that run once. `decisions` lead to those.
    pub body: Arc<Node>,
    pub decisions: Decisions,
}

pub(crate) fn build(
    query: &Query,
    hints: Option<&Hints>,
    env: Environment<'_>,
) -> Result<Finished> {
    let whole = build_for(query, hints, env, Wanted::default())?;
    let all_rows = whole.root.estimate.rows;
    let fetched = env.options.fetched_millionths.map(|share| all_rows * f64::from(share) / 1e6);
    match fetched.map(|rows| rows.max(CURSOR_ROWS_MIN)).filter(|rows| *rows < all_rows) {
        Some(rows) => build_for(query, hints, env, Wanted::reading(rows)),
        None => Ok(whole),
    }
}

fn build_for(
    query: &Query,
    hints: Option<&Hints>,
    env: Environment<'_>,
    wanted: Wanted<'_>,
) -> Result<Finished> {
    let mut builder = Builder {
        estimator: Estimator::guided(&query.columns, hints, env),
        decisions: Decisions::default(),
        with_rows: HashMap::from([(Subqueries::INPUT, 1.0)]),
        loops: 0,
        runs: 1.0,
        transient_bytes: 0.0,
        drivers: Vec::new(),
        keyed_reads: 0,
        volatile: 0,
        stateful: 0,
        locks: 0,
        search_cost: 0.0,
        frames: Vec::new(),
        hoisted: Vec::new(),
        positions: vec![0; query.columns.len()],
        lost: None,
    };
    let body = builder.output(&query.root, query.fields.clone(), wanted)?;
    let mut root = body.clone();
    let (queries, costs): (Vec<_>, Vec<f64>) =
        referenced(builder.hoisted, &root).into_iter().unzip();
    if !queries.is_empty() {
        let (fields, estimate) =
            (root.fields.clone(), root.estimate.streamed(root.estimate.rows, costs.iter().sum()));
        root = Arc::new(Node { op: Op::With { queries, body: root }, fields, estimate });
    }
    match builder.lost {
        Some(col) => Err(SqlError::new(
            sqlstate::INTERNAL_ERROR,
            format!("the planner has lost column {col}"),
        )),
        None => Ok(Finished { root, body, decisions: builder.decisions }),
    }
}

/// Leaves out those that were hoisted for plans that lost to a cheaper one. Each may read the ones before it.
fn referenced(mut hoisted: Vec<(WithQuery, f64)>, root: &Arc<Node>) -> Vec<(WithQuery, f64)> {
    let (mut read, mut kept) = (HashSet::new(), Vec::new());
    let mut unseen = Some(root.clone());
    while let Some(last) = hoisted.pop() {
        let mut open = Vec::from_iter(&unseen);
        while let Some(node) = open.pop() {
            if let Op::WithRef { id, .. } = node.op {
                read.insert(id);
            }
            open.extend(node.inputs());
        }
        unseen = read.contains(&last.0.id).then(|| last.0.node.clone());
        kept.extend(unseen.is_some().then_some(last));
    }
    kept.reverse();
    kept
}

impl Built {
    pub fn estimate(&self) -> Estimate {
        self.node.estimate
    }

    /// The same columns and order, through one more operator.
    pub fn under(self, estimate: Estimate, op: impl FnOnce(Arc<Node>) -> Op) -> Self {
        let fields = self.node.fields.clone();
        Self { node: Arc::new(Node { op: op(self.node), fields, estimate }), ..self }
    }
}

impl Builder<'_> {
    pub fn fields(&self, cols: &[Col]) -> Vec<Field> {
        cols.iter().map(|col| self.estimator.columns.fields[*col].clone()).collect()
    }

    pub fn node(&self, op: Op, layout: Vec<Col>, estimate: Estimate) -> Built {
        Built {
            node: Arc::new(Node { op, fields: self.fields(&layout), estimate }),
            layout,
            sorted: 0,
        }
    }

    /// Turns the columns of `exprs` into positions of `layout`, and all others into correlation variables.
    pub fn place<'e>(&mut self, exprs: impl IntoIterator<Item = &'e mut Expr>, layout: &[Col]) {
        for (position, col) in layout.iter().enumerate() {
            self.positions[*col] = position;
        }
        for expr in exprs {
            self.volatile += usize::from(expr.is_volatile());
            expr.transform(&mut |part| {
                let Expr::Column { index, ty } = part else { return };
                match self.positions[*index] {
                    position if layout.get(position) == Some(index) => *index = position,
                    _ => *part = Expr::Subquery { index: self.bind(*index), ty: ty.clone() },
                }
            });
        }
    }

    pub fn placed(&mut self, expr: &Expr, layout: &[Col]) -> Expr {
        let mut copy = expr.clone();
        self.place([&mut copy], layout);
        copy
    }

    /// The number of the correlation variable for an outer column.
    fn bind(&mut self, col: Col) -> usize {
        let Some(frame) = self.frames.last_mut() else {
            self.lost = Some(col);
            return 0;
        };
        frame.references += 1;
        frame.bindings.iter().position(|known| *known == col).unwrap_or_else(|| {
            frame.bindings.push(col);
            frame.bindings.len() - 1
        })
    }

    /// Builds a subquery, and answers the outer columns that it reads.
    pub fn subquery(
        &mut self,
        output: &Output,
        fields: Vec<Field>,
        wanted: Wanted<'_>,
    ) -> Result<(Arc<Node>, Vec<Col>)> {
        self.frames.push(Frame::default());
        self.loops += 1;
        let node = self.output(output, fields, wanted);
        self.loops -= 1;
        Ok((node?, self.frames.pop().unwrap_or_default().bindings))
    }

    /// Within a loop, a subplan that gives the same rows each time runs once, as a WITH query of the whole plan.
    pub fn once(&mut self, build: impl FnOnce(&mut Self) -> Result<Built>) -> Result<Built> {
        let marks = |own: &Self| {
            (
                own.volatile,
                own.stateful,
                own.keyed_reads,
                own.frames.last().map(|frame| frame.references),
            )
        };
        let before = marks(self);
        let built = build(self)?;
        if self.loops == 0 || marks(self) != before {
            return Ok(built);
        }
        Ok(Built { node: self.hoist(built.node), ..built })
    }

    /// A reference to the rows of `node`, which must not depend on where it runs.
    pub fn hoist(&mut self, node: Arc<Node>) -> Arc<Node> {
        let Estimate { rows, .. } = node.estimate;
        if rows > KEPT_ROWS_MAX || matches!(node.op, Op::Values(_) | Op::WithRef { .. }) {
            return node;
        }
        let (cost, estimate) =
            (node.estimate.total, Estimate { rows, startup: 0.0, total: rows * cost::ROW });
        self.kept(node, Arc::default(), estimate, cost)
    }

    /// The same for any node, and only for the rows that have these `keys`. `cost` is what `estimate` leaves out.
    pub fn kept(
        &mut self,
        node: Arc<Node>,
        keys: Arc<[(Expr, Expr)]>,
        estimate: Estimate,
        cost: f64,
    ) -> Arc<Node> {
        // The binder numbers WITH queries from below.
        let id = CteId(u32::MAX - self.hoisted.len() as u32);
        let (name, fields) = (format!("once_{}", self.hoisted.len() + 1), node.fields.clone());
        let op = Op::WithRef { id, name: name.clone(), keys };
        let reference = Arc::new(Node { op, fields, estimate });
        self.decisions.note(&reference, Decision::Kept(node.clone()));
        self.hoisted.push((WithQuery { id, name, node, is_read_in_part: true }, cost));
        reference
    }

    /// A tree with its select list as the columns.
    pub fn output(
        &mut self,
        output: &Output,
        fields: Vec<Field>,
        wanted: Wanted<'_>,
    ) -> Result<Arc<Node>> {
        let built = self.tree(&output.tree, wanted)?;
        Ok(self.selected(built, &output.exprs, fields))
    }

    /// The values of `exprs` for each row of `built`.
    pub fn selected(&mut self, built: Built, exprs: &[Expr], fields: Vec<Field>) -> Arc<Node> {
        match self.projection(&built, exprs, fields) {
            Some(node) => self.vectorized_if(false, node),
            None => built.node,
        }
    }

    /// The same, for the row executor. `None` if `built` has just these columns.
    pub fn projection(
        &mut self,
        built: &Built,
        exprs: &[Expr],
        fields: Vec<Field>,
    ) -> Option<Arc<Node>> {
        let mut exprs = exprs.to_vec();
        self.place(&mut exprs, &built.layout);
        let is_own =
            |(at, expr): (usize, &Expr)| matches!(expr, Expr::Column { index, .. } if *index == at);
        if exprs.len() == built.layout.len() && exprs.iter().enumerate().all(is_own) {
            return None;
        }
        let rows = built.estimate().rows;
        let estimate = built.estimate().streamed(rows, rows * cost::ROW);
        let op = Op::Project { input: built.node.clone(), exprs: exprs.into() };
        Some(Arc::new(Node { op, fields, estimate }))
    }

    /// Has DataFusion run `node` if it `is_large`, unless the session has chosen an executor.
    pub fn vectorized_if(&self, is_large: bool, node: Arc<Node>) -> Arc<Node> {
        let is_vectorized = match self.estimator.env.options.executor {
            Executor::Auto => is_large,
            Executor::Row => false,
            // A lock below must see how many rows are wanted.
            Executor::Vectorized => self.stateful == 0,
        };
        if !is_vectorized {
            return node;
        }
        let (fields, estimate) = (node.fields.clone(), node.estimate);
        Arc::new(Node { op: Op::Vectorized(node), fields, estimate })
    }

    /// Whether the values of some column are mostly stored outside their rows. DataFusion fetches all of them. A sort or aggregate of
    /// the row executor fetches only what it reads, and hands a large input over by itself.
    pub fn has_large_values(&self, input: &Built) -> bool {
        let is_vector =
            |col: Col| matches!(self.estimator.columns.fields[col].ty.ty, SqlType::Vector(_));
        let is_large = |col: &Col| {
            !is_vector(*col) && self.estimator.column_bytes(*col) > Some(LARGE_VALUE_BYTES)
        };
        input.layout.iter().any(is_large)
    }

    /// Whether a hash join or a filter may run on DataFusion for its size, which reads ahead of what is wanted.
    pub fn may_vectorize(&self, wanted: Wanted<'_>) -> bool {
        self.estimator.env.options.executor != Executor::Row
            && (self.volatile, self.locks) == (0, 0)
            && wanted.takes_all()
    }

    /// `left`: the layout of a lookup join's left rows.
    pub fn read(&mut self, scan: &Scan, best: Best, left: &[Col]) -> Built {
        let mut filter = best.filter(scan);
        let table = self.estimator.table(scan).clone();
        let way =
            Way::of(&self.estimator.guide, (scan, &table), &best.path.access, best.path.sorted);
        let mut access = best.path.access;
        if matches!(access, Access::Inverted(_) | Access::Nearest(_)) {
            self.search_cost += best.estimate.total;
        }
        let mut keys = access.exprs_mut();
        keys.iter_mut().for_each(|key| key.map_columns(&|col| col - FOREIGN));
        self.place(keys, left);
        if let Some(filter) = &mut filter {
            let start = scan.cols.start;
            filter.map_columns(&|col| col.checked_sub(FOREIGN).unwrap_or(start + col));
            self.place([filter], &scan.cols.clone().collect::<Vec<Col>>());
        }
        let alias = self.estimator.columns.fields[scan.cols.start].qualifier.clone();
        let layout = scan.output.iter().map(|ordinal| scan.cols.start + ordinal).collect();
        let (columns, keeps_order) = (scan.output.clone(), best.path.sorted > 0);
        let division = Division::Whole;
        let is_correlated = |own: &Expr| reads(own, |col| !scan.cols.contains(&col));
        let may_be_hashed = access.is_whole_table() && scan.conjuncts.iter().any(is_correlated);
        let read =
            Read { table: table.clone(), alias, access, filter, columns, keeps_order, division };
        let built = self.node(Op::Read(Arc::new(read)), layout, best.estimate);
        self.decisions.note(&built.node, Decision::Penalty(best.penalty));
        if let Some(relation) = self.estimator.guide.relations.at(scan.cols.start) {
            let table_rows = self.estimator.table_rows(scan.table);
            let read = decisions::Read { relation, table, table_rows, way };
            self.decisions.note(&built.node, Decision::Read(read));
        }
        if self.estimator.rule(scan).reads_whole_table() {
            // Without that setting, the same scan may give the order of the primary key.
            self.note_feature(&built.node, &scan.cols, Feature::Ordered, false);
        }
        if may_be_hashed {
            self.note_feature(&built.node, &scan.cols, Feature::TransientIndex, false);
        }
        Built { sorted: best.path.sorted, ..built }
    }

    /// The operator `node` could have `feature` for the subtree that defines `cols`, and has it or not.
    pub fn note_feature(
        &mut self,
        node: &Arc<Node>,
        cols: &Range<Col>,
        feature: Feature,
        is_on: bool,
    ) {
        if let Some(relation) = self.estimator.guide.relations.first(cols) {
            self.decisions.note(node, Decision::Feature(relation, feature, is_on));
        }
    }

    pub fn penalty(&self, built: &Built) -> Penalty {
        match self.estimator.guide.is_active() {
            true => self.decisions.penalty(&built.node),
            false => Penalty::default(),
        }
    }

    /// Tests `conjuncts` on the rows of `input`, of which the share `selectivity` passes.
    pub fn filter(&mut self, input: Built, conjuncts: Vec<Expr>, selectivity: f64) -> Built {
        let is_constant = |conjunct: &Expr| {
            !conjunct.is_volatile() && !reads(conjunct, |col| input.layout.contains(&col))
        };
        let (constant, others): (Vec<Expr>, Vec<Expr>) =
            conjuncts.into_iter().partition(is_constant);
        let mut built = input;
        if !others.is_empty() {
            let predicate = Arc::new(self.placed(&Expr::conjunction(others), &built.layout));
            let rows = built.estimate().rows;
            let estimate = built.estimate().streamed(rows * selectivity, rows * cost::ROW);
            built = built.under(estimate, |input| Op::Filter { input, predicate });
        }
        if !constant.is_empty() {
            let condition = Arc::new(self.placed(&Expr::conjunction(constant), &[]));
            let estimate = built.estimate();
            built = built.under(estimate, |input| Op::Gate { input, condition });
        }
        built
    }
}
