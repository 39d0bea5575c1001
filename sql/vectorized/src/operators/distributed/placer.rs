//! Puts exchanges into a plan, from its leaves up.
//!
//! Each subplan gets two forms: one whose rows arrive at the coordinator, and if possible a *divided* one, whose rows stay on the
//! workers. The first is a Gather of the second wherever that pays, so the highest such Gather wins.

use super::alignment::aligned;
use super::portable::{detached, with_inputs};
use super::scans::{self, Reach};
use super::{address, is_forced, shared_snapshot};
use crate::operators::join::{is_hash_join, needed_below};
use crate::operators::lower::{Needed, TOP_ROWS_MAX, reading};
use datum::{Datum, SqlType};
use executor::execution::QueryContext;
use executor::rows::counts;
use expr::Expr;
use plan::keys::key_column;
use plan::physical::{
    Apply, Division, Estimate, Exchange, Join, JoinMethod, JoinType, Limit, Node, Op, Routing, Sort,
};
use plan::stack::with_stack;
use plan::{ApplyKind, ProjectItem};
use std::collections::HashMap;
use std::sync::Arc;

/// Operators below so many others stay on the coordinator.
const DEPTH_MAX: usize = 48;

/// Workers that are about as near as the coordinator's own replicas get at least so much work, beyond what it costs to gather their rows.
const WORK_MIN: f64 = 50_000.0;
const GATHERED_ROW: f64 = 0.3;
/// Workers read rows that are far from the coordinator, if those are at least so many, and twice as many as are gathered.
const REMOTE_ROWS_MIN: f64 = 10_000.0;

/// A join's table is broadcast if it has at most so many rows, and half as many as probe it. Otherwise both sides are repartitioned.
const BROADCAST_ROWS_MAX: f64 = 1_000_000.0;
/// A smaller table is always broadcast.
const SMALL_TABLE_ROWS: f64 = 10_000.0;

/// For estimates of what each worker sends.
pub(super) const USUAL_WORKERS: f64 = 3.0;

pub(super) struct Placer<'a> {
    context: &'a QueryContext,
    is_forced: bool,
    /// The reads that can be divided, by their addresses.
    scans: HashMap<usize, Reach>,
    /// The reads that workers can run for each of their rows, and whether the coordinator is near their tables.
    lookups: HashMap<usize, bool>,
    depth: usize,
}

pub(super) struct Placed {
    pub here: Arc<Node>,
    pub divided: Option<Divided>,
}

#[derive(Clone)]
pub(super) struct Divided {
    pub node: Arc<Node>,
    reach: Reach,
    /// The part of its cost that the coordinator has.
    coordinator_cost: f64,
}

impl<'a> Placer<'a> {
    /// Finds out where the rows of `root` are. `None` if no other node could help.
    pub async fn new(root: &Arc<Node>, context: &'a QueryContext) -> Option<Self> {
        let (exec, mut open) = (&*context.exec, vec![(root, false, 0)]);
        shared_snapshot(exec)?;
        let (scans, lookups, is_forced) = (HashMap::new(), HashMap::new(), is_forced(exec));
        let mut own = Self { context, is_forced, scans, lookups, depth: 0 };
        while let Some((node, is_lookup, depth)) = open.pop() {
            let is_right_lookup = match &node.op {
                Op::Read(read) if is_lookup => {
                    if scans::can_look_up(read, exec) {
                        own.lookups.insert(address(node), scans::is_near(read, exec).await);
                    }
                    continue;
                }
                Op::Read(read) => {
                    let reach = scans::survey(node, read, exec).await;
                    own.scans.extend(reach.map(|reach| (address(node), reach)));
                    continue;
                }
                _ if depth == DEPTH_MAX => continue,
                Op::Join(join) => join.method == JoinMethod::Lookup,
                Op::Apply(apply) => !is_shared_subquery(apply),
                Op::Exchange(_)
                | Op::With { .. }
                | Op::Lock(_)
                | Op::Recursion(_)
                | Op::DynamicAppend(_)
                | Op::Keyed { .. } => continue,
                _ => false,
            };
            let inputs = node.inputs().into_iter().enumerate();
            open.extend(
                inputs.map(|(at, own)| (own, is_lookup || (at == 1 && is_right_lookup), depth + 1)),
            );
        }
        let is_costly = root.estimate.total >= WORK_MIN;
        let helps =
            |own: &Reach| own.remote_rows > 0.0 || (own.is_shared && (is_costly || is_forced));
        own.scans.values().any(helps).then_some(own)
    }

    /// `needed`: the fields that the plan above reads.
    pub fn place(&mut self, node: &Arc<Node>, needed: &Needed) -> Placed {
        if self.depth == DEPTH_MAX {
            return Placed::local(node);
        }
        self.depth += 1;
        let Placed { mut here, divided } = with_stack(|| self.operator(node, needed));
        self.depth -= 1;
        if !matches!(node.op, Op::Vectorized(_))
            && let Some(gather) = divided.as_ref().and_then(|own| self.gathered(own, needed))
        {
            here = gather;
        }
        Placed { here, divided }
    }

    fn operator(&mut self, node: &Arc<Node>, needed: &Needed) -> Placed {
        match &node.op {
            Op::Read(_) => Placed { here: node.clone(), divided: self.scan(node) },
            Op::Vectorized(input) | Op::Gate { input, .. } => self.over(node, [input], needed),
            Op::Filter { input, predicate } => {
                self.over(node, [input], &(needed | &reading([&**predicate])))
            }
            Op::Project { input, exprs } => {
                // The row executor computes all of them.
                let is_read = |(at, expr): &(usize, &Expr)| {
                    needed.contains(at) || !matches!(expr, Expr::Column { .. })
                };
                let read = exprs.iter().enumerate().filter(is_read).map(|(_, expr)| expr);
                self.over(node, [input], &reading(read))
            }
            Op::ProjectSet { input, items } => {
                let exprs = items.iter().flat_map(|item| match item {
                    ProjectItem::Scalar(expr) => std::slice::from_ref(expr),
                    ProjectItem::Set(call) => call.args.as_slice(),
                });
                self.over(node, [input], &reading(exprs))
            }
            Op::Append(arms) => self.over(node, arms.iter(), needed),
            Op::Join(join) if join.method == JoinMethod::Lookup => {
                self.for_each_row(node, &join.left, &join.right)
            }
            Op::Join(join) => self.hash_join(node, join, needed),
            Op::Apply(apply) if is_shared_subquery(apply) => self.subquery(node, apply, needed),
            Op::Apply(apply) => self.for_each_row(node, &apply.left, &apply.right),
            Op::Aggregate(aggregate) => self.aggregate(node, aggregate),
            Op::Sort(sort) if sort.presorted == 0 => self.sort(node, sort, needed),
            Op::Limit(limit) if reads_all_first(&limit.input) => {
                let needed = needed | &reading(limit.ties.iter().flatten().map(|key| &key.expr));
                let here = replaced(node, vec![self.place(&limit.input, &needed).here]);
                Placed { here, divided: None }
            }
            _ => Placed::local(node),
        }
    }

    /// A Gather of `divided`, if that pays.
    pub fn gathered(&self, divided: &Divided, needed: &Needed) -> Option<Arc<Node>> {
        let (Estimate { rows, total, .. }, reach) = (divided.node.estimate, divided.reach);
        let work = total - divided.coordinator_cost;
        let pays = reach.remote_rows >= REMOTE_ROWS_MIN.max(2.0 * rows)
            || (reach.is_shared && (self.is_forced || work >= WORK_MIN + rows * GATHERED_ROW));
        pays.then(|| divided.sent(Routing::Gather, needed).node)
    }

    pub fn detached(&self, node: &Node) -> Option<Node> {
        detached(node, &self.context.eval.borrow())
    }

    fn scan(&self, node: &Arc<Node>) -> Option<Divided> {
        let (reach, mut own) = (*self.scans.get(&address(node))?, self.detached(node)?);
        if let Op::Read(read) = &mut own.op {
            Arc::make_mut(read).division = Division::BySpans;
        }
        Some(Divided { node: Arc::new(own), reach, coordinator_cost: 0.0 })
    }

    /// An operator that treats each row by itself.
    fn over<'n>(
        &mut self,
        node: &Arc<Node>,
        inputs: impl IntoIterator<Item = &'n Arc<Node>>,
        needed: &Needed,
    ) -> Placed {
        let placed = inputs.into_iter().map(|input| self.place(input, needed));
        let (here, divided): (Vec<_>, Vec<_>) = placed.map(|own| (own.here, own.divided)).unzip();
        let divided = Option::<Vec<_>>::from_iter(divided).filter(|inputs| !inputs.is_empty());
        let divided = divided.and_then(|inputs| Some(Divided::of(self.detached(node)?, inputs)));
        Placed { here: replaced(node, here), divided }
    }

    /// An operator that runs `right` for the rows of `left`.
    fn for_each_row(&mut self, node: &Arc<Node>, left: &Arc<Node>, right: &Arc<Node>) -> Placed {
        let left = self.place(left, &(0..left.fields.len()).collect());
        let divided = left.divided.and_then(|left| {
            let right = self.lookup(right, left.reach.remote_rows > 0.0, self.depth)?;
            let node = with_inputs(self.detached(node)?, [left.node.clone(), right]);
            Some(Divided { node, ..left })
        });
        Placed { here: replaced(node, vec![left.here, right.clone()]), divided }
    }

    /// A copy that each worker can run whole. Workers that are far away must not look up rows that are near the coordinator.
    fn lookup(&self, node: &Arc<Node>, is_far: bool, depth: usize) -> Option<Arc<Node>> {
        if matches!(node.op, Op::Read(_)) {
            let is_near = *self.lookups.get(&address(node))?;
            (self.is_forced || !(is_far && is_near)).then_some(())?;
        }
        (depth < DEPTH_MAX && !matches!(node.op, Op::Exchange(_))).then_some(())?;
        let own = self.detached(node)?;
        let inputs = node.inputs().into_iter().map(|input| self.lookup(input, is_far, depth + 1));
        Some(with_inputs(own, inputs.collect::<Option<Vec<_>>>()?))
    }

    fn subquery(&mut self, node: &Arc<Node>, apply: &Apply, needed: &Needed) -> Placed {
        let mut of_left = needed | &reading(apply.kind.test().into_iter().chain(&apply.guard));
        of_left.retain(|field| *field < apply.left.fields.len());
        let (left, all) =
            (self.place(&apply.left, &of_left), (0..apply.right.fields.len()).collect());
        let right = match apply.kind {
            ApplyKind::Exists => apply.right.clone(),
            _ => self.place(&apply.right, &all).here,
        };
        let read = match apply.kind {
            ApplyKind::Exists => limited(&right, 1),
            ApplyKind::Scalar | ApplyKind::ScalarRow => limited(&right, 2),
            _ => right.clone(),
        };
        // The coordinator runs it whether or not a row needs it.
        let is_safe =
            !apply.is_volatile && !has_node(&right, |own| matches!(own.op, Op::WithRef { .. }));
        let divided = left.divided.filter(|_| is_safe).and_then(|left| {
            let right = from_coordinator(&read, Routing::Broadcast, &all)?;
            Some(Divided::of(self.detached(node)?, vec![left, right]))
        });
        Placed { here: replaced(node, vec![left.here, right]), divided }
    }

    fn hash_join(&mut self, node: &Arc<Node>, join: &Join, needed: &Needed) -> Placed {
        let needed = needed_below(join, needed);
        let sides = [self.place(&join.left, &needed[0]), self.place(&join.right, &needed[1])];
        let divided = self.divided_join(node, &sides, &needed);
        Placed { here: replaced(node, sides.map(|side| side.here).into()), divided }
    }

    fn divided_join(
        &self,
        node: &Node,
        sides: &[Placed; 2],
        needed: &[Needed; 2],
    ) -> Option<Divided> {
        let Op::Join(join) = &node.op else { return None };
        let [hashed, probing] = if join.method == JoinMethod::HashLeft { [0, 1] } else { [1, 0] };
        let probes = sides[probing].divided.as_ref().filter(|_| !join.keeps_order)?;
        let own = self.detached(node)?;
        let Op::Join(join) = &own.op else { return None };
        let keys = |side: usize| join.on.iter().map(|(a, b)| [a, b][side].clone()).collect();
        let table = &sides[hashed];
        let (rows, probe_rows) = (table.here.estimate.rows, probes.node.estimate.rows);
        let is_small = (rows <= SMALL_TABLE_ROWS && !self.is_forced)
            || rows <= BROADCAST_ROWS_MAX.min(probe_rows / 2.0);
        let large = table.divided.as_ref().filter(|_| !is_small && is_hash_join(join));
        // Each hashed row that counts without a partner must meet all its partners on one worker.
        let keeps_hashed =
            join.kind == JoinType::Full || (hashed == 0 && join.kind != JoinType::Inner);
        let moves_many = rows > SMALL_TABLE_ROWS || keeps_hashed || self.is_forced;
        let to_owner = (moves_many && is_hash_join(join))
            .then(|| self.aligned_probes(probes, keys(probing), keys(hashed)))
            .flatten();
        let (owned_probes, to_owner) = to_owner.unzip();
        let routing = match (to_owner, large, keeps_hashed) {
            (Some(routing), ..) => routing,
            (None, Some(_), _) => Routing::Repartition(keys(hashed)),
            (None, None, true) if is_hash_join(join) => Routing::BroadcastAndKeep(keys(hashed)),
            (None, None, true) => return None,
            (None, None, false) => Routing::Broadcast,
        };
        let probes = match (owned_probes, &routing) {
            (Some(probes), _) => probes,
            (None, Routing::Broadcast) => probes.clone(),
            _ => probes.sent(Routing::Repartition(keys(probing)), &needed[probing]),
        };
        let pays = |own: &&Divided| self.gathered(own, &needed[hashed]).is_some();
        let table = match large.or(table.divided.as_ref().filter(pays)) {
            _ if large.is_none() && rows > BROADCAST_ROWS_MAX => return None,
            Some(divided) => divided.sent(routing, &needed[hashed]),
            None => from_coordinator(&table.here, routing, &needed[hashed])?,
        };
        let inputs = if hashed == 0 { vec![table, probes] } else { vec![probes, table] };
        Some(Divided::of(own, inputs))
    }

    /// `probes` with a scan that is aligned on one of a join's keys, and the routing that brings the hashed rows there.
    fn aligned_probes(
        &self,
        probes: &Divided,
        probing_keys: Vec<Expr>,
        hashed_keys: Vec<Expr>,
    ) -> Option<(Divided, Routing)> {
        // A worker's runtime filters have only its own keys, so they must not reach a scan whose rows go to other workers.
        let is_between_workers =
            |node: &Node| matches!(&node.op, Op::Exchange(own) if !own.is_from_coordinator);
        if has_node(&probes.node, is_between_workers) {
            return None;
        }
        let mut pairs = probing_keys.iter().zip(hashed_keys);
        pairs.find_map(|(probing, hashed)| {
            hashed.sql_type().is_integer().then_some(())?;
            Some((self.aligned(probes, probing)?, Routing::ToOwner(Box::new(hashed))))
        })
    }

    /// `divided` in a form that has the rows with equal `key` on one worker, without an exchange.
    pub fn aligned(&self, divided: &Divided, key: &Expr) -> Option<Divided> {
        let node = with_stack(|| aligned(&divided.node, key_column(key)?, &self.context.exec))?;
        Some(Divided { node, ..*divided })
    }

    /// Under a LIMIT, each worker sends only its first rows.
    fn sort(&mut self, node: &Arc<Node>, sort: &Sort, needed: &Needed) -> Placed {
        let of_keys = reading(sort.keys.iter().map(|key| &key.expr));
        let needed = needed | &of_keys;
        let input = self.place(&sort.input, &needed);
        let first_rows = input.divided.filter(|_| !of_keys.is_empty()).and_then(|input| {
            let (limit, offset) = sort.bound.as_ref()?;
            let (skip, count) = counts(Some(limit), offset.as_ref(), self.context).ok()?;
            let kept = Some(skip.saturating_add(count)).filter(|kept| *kept <= TOP_ROWS_MAX)?;
            let mut own = self.detached(node)?;
            own.estimate.rows = own.estimate.rows.min(USUAL_WORKERS * kept as f64);
            if let Op::Sort(sort) = &mut own.op {
                Arc::make_mut(sort).is_parallel = true;
            }
            self.gathered(&Divided::of(own, vec![input]), &needed)
        });
        Placed { here: replaced(node, vec![first_rows.unwrap_or(input.here)]), divided: None }
    }
}

impl Placed {
    pub fn local(node: &Arc<Node>) -> Self {
        Self { here: node.clone(), divided: None }
    }
}

impl Divided {
    /// `node` must be detached.
    pub fn of(node: Node, inputs: Vec<Self>) -> Self {
        let reach = Reach {
            remote_rows: inputs.iter().map(|own| own.reach.remote_rows).sum(),
            is_shared: inputs.iter().any(|own| own.reach.is_shared),
        };
        let coordinator_cost = inputs.iter().map(|own| own.coordinator_cost).sum();
        let node = with_inputs(node, inputs.into_iter().map(|own| own.node));
        Self { node, reach, coordinator_cost }
    }

    pub fn sent(&self, routing: Routing, needed: &Needed) -> Self {
        Self { node: exchange(&self.node, routing, needed, false), ..*self }
    }
}

/// `None` if that would send too many rows, or have effects that the plan as it is might not have.
fn from_coordinator(node: &Arc<Node>, routing: Routing, needed: &Needed) -> Option<Divided> {
    let has_effects = |node: &Node| match node.clone().parts_mut() {
        Some((_, exprs)) => exprs.iter().any(|expr| expr.is_volatile()),
        None => matches!(node.op, Op::Lock(_) | Op::Sample { .. }),
    };
    let is_portable = node.fields.iter().all(|field| postcard::to_vec(field).is_ok());
    let is_fit =
        is_portable && node.estimate.rows <= BROADCAST_ROWS_MAX && !has_node(node, has_effects);
    is_fit.then(|| Divided {
        node: exchange(node, routing, needed, true),
        reach: Reach::default(),
        coordinator_cost: node.estimate.total,
    })
}

fn exchange(
    input: &Arc<Node>,
    routing: Routing,
    needed: &Needed,
    is_from_coordinator: bool,
) -> Arc<Node> {
    let columns = needed.iter().copied().collect();
    let exchange = Exchange { input: input.clone(), routing, columns, is_from_coordinator };
    let op = Op::Exchange(Arc::new(exchange));
    Arc::new(Node { op, fields: input.fields.clone(), estimate: input.estimate })
}

fn limited(input: &Arc<Node>, rows: i32) -> Arc<Node> {
    let limit = Some(Expr::constant(Datum::Int8(rows.into()), SqlType::Int8));
    let op = Op::Limit(Arc::new(Limit { input: input.clone(), limit, offset: None, ties: None }));
    let estimate = Estimate { rows: input.estimate.rows.min(rows.into()), ..input.estimate };
    Arc::new(Node { op, fields: input.fields.clone(), estimate })
}

/// `node` itself, if these are its inputs.
pub(super) fn replaced(node: &Arc<Node>, inputs: Vec<Arc<Node>>) -> Arc<Node> {
    match node.inputs().into_iter().zip(&inputs).all(|(old, new)| Arc::ptr_eq(old, new)) {
        true => node.clone(),
        false => with_inputs(Node::clone(node), inputs),
    }
}

/// Whether it reads its whole input before its first row, as a Gather does. Then a LIMIT above saves nothing.
pub(super) fn reads_all_first(mut node: &Node) -> bool {
    loop {
        node = match &node.op {
            Op::Vectorized(input) | Op::Project { input, .. } => input,
            Op::Sort(sort) => return sort.presorted == 0,
            Op::Aggregate(aggregate) => return aggregate.presorted.is_empty(),
            _ => return false,
        };
    }
}

/// Whether one result serves all left rows.
fn is_shared_subquery(apply: &Apply) -> bool {
    apply.bindings.is_empty() && !apply.kind.is_lateral()
}

pub(super) fn has_node(root: &Arc<Node>, test: impl Fn(&Node) -> bool) -> bool {
    let mut open = vec![root];
    while let Some(node) = open.pop() {
        if test(node) {
            return true;
        }
        open.extend(node.inputs());
    }
    false
}
