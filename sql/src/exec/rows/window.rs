//! The results of one window call over a whole partition: its peers and frames.

use super::context::QueryContext;
use super::keys::{compare_keys, values};
use super::range_frame::Edge;
use super::sliding::Sliding;
use crate::error::{SqlError, SqlResult};
use crate::exec::outcome::Row;
use crate::exec::relational::{Computed, GroupState, shape_of};
use datum::{Datum, TimeZone};
use expr::work::STEP;
use expr::{EvalContext, Frame as Rows, WindowInput};
use planner::plan::{
    AggregateCall, Frame, FrameBound, FrameExclude, FrameMode, WindowCall, WindowFunction,
};

/// Frames with fewer rows are computed anew for each row.
const SLIDING_ROWS_MIN: usize = 16;

/// A row of a partition: where it is in the input, and its order keys.
pub(super) struct Member {
    pub index: usize,
    pub keys: Vec<Datum>,
}

/// One value for each member of `partition`, which is in the window's order. The input's columns end at `width`.
pub(super) fn evaluate(
    partition: &[Member],
    rows: &[Row],
    width: usize,
    call: &WindowCall,
    context: &QueryContext,
) -> SqlResult<Vec<Datum>> {
    let peers = peers(partition, call);
    let input = |position: usize| &rows[partition[position].index][..width];
    match &call.function {
        WindowFunction::Window { function, args } => {
            let expr::FunctionKind::Window(kind) = function.def.0.kind else {
                return Err(SqlError::internal("a window call of no window function"));
            };
            let mut columns = vec![Vec::<Datum>::with_capacity(partition.len()); args.len()];
            for position in 0..partition.len() {
                for (at, arg) in args.iter().enumerate() {
                    // Only lag and lead have a third argument: their default.
                    let is_used = at != 2
                        || leaves_partition(kind, position, &columns[1][position], partition.len());
                    let value = is_used.then(|| arg.eval(input(position), &context.eval.borrow()));
                    columns[at].push(value.transpose()?.unwrap_or_default());
                }
            }
            let frames = if kind.uses_frame() {
                if call.frame.exclude != FrameExclude::NoOthers {
                    return Err(SqlError::unsupported(
                        "frame exclusion with first, last, nth_value",
                    ));
                }
                Framing::new(partition, &peers, call, context)?.frames(&context.eval.borrow())?
            } else {
                vec![Rows { start: 0, end: partition.len() }; partition.len()]
            };
            let window = WindowInput {
                rows: partition.len(),
                args: &columns,
                peers: &peers,
                frames: &frames,
            };
            Ok(kind.evaluate(&window, &context.eval.borrow())?)
        }
        WindowFunction::Aggregate(aggregate) => {
            let frames =
                Framing::new(partition, &peers, call, context)?.frames(&context.eval.borrow())?;
            aggregate_over(aggregate, partition.len(), input, &frames, &peers, &call.frame, context)
        }
    }
}

/// Whether lag or lead by `offset` from `position` finds no row among the partition's `rows`.
fn leaves_partition(
    kind: expr::WindowFunction,
    position: usize,
    offset: &Datum,
    rows: usize,
) -> bool {
    let sign = if matches!(kind, expr::WindowFunction::Lag) { -1 } else { 1 };
    offset
        .as_i64()
        .is_some_and(|offset| !(0..rows as i64).contains(&(position as i64 + sign * offset)))
}

/// One aggregate value per row, over its frame. Equal and growing frames are not computed anew, nor are moving ones if the
/// order of rows cannot change the result.
fn aggregate_over<'r>(
    call: &AggregateCall,
    count: usize,
    input: impl Fn(usize) -> &'r [Datum],
    frames: &[Rows],
    peers: &[Rows],
    frame: &Frame,
    context: &QueryContext,
) -> SqlResult<Vec<Datum>> {
    let shape = shape_of(call);
    let mut arguments = Vec::with_capacity(count);
    for position in 0..count {
        let row = input(position);
        let eval = context.eval.borrow();
        let counted = match &call.filter {
            None => true,
            Some(filter) => filter.eval(row, &eval)?.as_bool() == Some(true),
        };
        let all = call.args.iter().chain(call.order.iter().map(|key| &key.expr));
        arguments.push(if counted { Some(values(all, row, context)?) } else { None });
    }
    let (eval, mut computed) = (context.eval.borrow(), Computed::default());
    let mut results: Vec<Datum> = Vec::with_capacity(count);
    let mut state = GroupState::new(&shape)?;
    let mut fed = Rows { start: 0, end: 0 };
    let incremental =
        frame.exclude == FrameExclude::NoOthers && !call.distinct && call.order.is_empty();
    let takes_any_order = matches!(&call.function.def.kind, expr::FunctionKind::Aggregate(def) if def.order_insensitive);
    let slides = incremental
        && takes_any_order
        && frames.iter().any(|rows| rows.start > 0)
        && frames.iter().any(|rows| rows.end - rows.start >= SLIDING_ROWS_MIN);
    let mut sliding = slides.then(|| Sliding::new(&shape, &arguments)).transpose()?;
    for (position, &rows) in frames.iter().enumerate() {
        if incremental && position > 0 && rows == frames[position - 1] {
            results.push(results[position - 1].clone());
            continue;
        }
        if let Some(sliding) = &mut sliding {
            let value = sliding.over(rows, &eval)?;
            computed.bytes(value.size_bytes())?;
            results.push(value);
            continue;
        }
        if !incremental || rows.start != fed.start || rows.end < fed.end {
            state = GroupState::new(&shape)?;
            fed = Rows { start: rows.start, end: rows.start };
        }
        let added = fed.end..rows.end.max(fed.end);
        eval.charge(added.len())?;
        for (member, values) in added.clone().zip(&arguments[added]) {
            let excluded = match frame.exclude {
                FrameExclude::NoOthers => false,
                FrameExclude::CurrentRow => member == position,
                FrameExclude::Group => within(peers[position], member),
                FrameExclude::Ties => within(peers[position], member) && member != position,
            };
            if let Some(values) = values.as_ref().filter(|_| !excluded) {
                state.update(values, &eval)?;
            }
        }
        fed.end = rows.end.max(fed.end);
        let value = state.finish(&eval)?;
        computed.bytes(value.size_bytes())?;
        results.push(value);
    }
    Ok(results)
}

fn within(rows: Rows, member: usize) -> bool {
    (rows.start..rows.end).contains(&member)
}

/// For each row, the rows equal to it in the window's order.
fn peers(partition: &[Member], call: &WindowCall) -> Vec<Rows> {
    let mut peers = Vec::with_capacity(partition.len());
    let mut start = 0;
    while start < partition.len() {
        let mut end = start + 1;
        while end < partition.len()
            && compare_keys(&call.order, &partition[start].keys, &partition[end].keys).is_eq()
        {
            end += 1;
        }
        peers.extend(std::iter::repeat_n(Rows { start, end }, end - start));
        start = end;
    }
    peers
}

/// What is needed to say each row's frame.
struct Framing<'a> {
    partition: &'a [Member],
    peers: &'a [Rows],
    call: &'a WindowCall,
    start: Datum,
    end: Datum,
}

impl<'a> Framing<'a> {
    fn new(
        partition: &'a [Member],
        peers: &'a [Rows],
        call: &'a WindowCall,
        context: &QueryContext,
    ) -> SqlResult<Self> {
        let offset = |bound: &FrameBound, which: &str| -> SqlResult<Datum> {
            let (FrameBound::Preceding(expr) | FrameBound::Following(expr)) = bound else {
                return Ok(Datum::Null);
            };
            let value = expr.eval(&[], &context.eval.borrow())?;
            if value.is_null() {
                return Err(SqlError::new(
                    "22013",
                    format!("frame {which} offset must not be null"),
                ));
            }
            if value.as_i64().is_some_and(|offset| offset < 0) {
                let message = format!("frame {which} offset must not be negative");
                return Err(SqlError::new("22013", message));
            }
            Ok(value)
        };
        let start = offset(&call.frame.start, "starting")?;
        let end = offset(&call.frame.end, "ending")?;
        Ok(Self { partition, peers, call, start, end })
    }

    fn frames(&self, eval: &EvalContext<'_>) -> SqlResult<Vec<Rows>> {
        (0..self.partition.len())
            .map(|position| {
                let start = self.edge(
                    position,
                    &self.call.frame.start,
                    &self.start,
                    true,
                    &eval.types.timezone,
                )?;
                let end = self.edge(
                    position,
                    &self.call.frame.end,
                    &self.end,
                    false,
                    &eval.types.timezone,
                )?;
                // The edges of GROUPS are found by walking there.
                let is_walked = self.call.frame.mode == FrameMode::Groups;
                eval.charge(
                    STEP + if is_walked {
                        start.abs_diff(position) + end.abs_diff(position)
                    } else {
                        0
                    },
                )?;
                Ok(Rows { start: start.min(end), end })
            })
            .collect()
    }

    /// The first row of the frame, or the row after its last.
    fn edge(
        &self,
        position: usize,
        bound: &FrameBound,
        offset: &Datum,
        is_start: bool,
        zone: &TimeZone,
    ) -> SqlResult<usize> {
        let count = self.partition.len();
        let preceding = match bound {
            FrameBound::UnboundedPreceding => return Ok(0),
            FrameBound::UnboundedFollowing => return Ok(count),
            FrameBound::CurrentRow => {
                let rows = match self.call.frame.mode {
                    FrameMode::Rows => Rows { start: position, end: position + 1 },
                    FrameMode::Range | FrameMode::Groups => self.peers[position],
                };
                return Ok(if is_start { rows.start } else { rows.end });
            }
            FrameBound::Preceding(_) => true,
            FrameBound::Following(_) => false,
        };
        match self.call.frame.mode {
            FrameMode::Rows => {
                let by = offset.as_i64().unwrap_or(0);
                let at = position as i64 + if preceding { -by } else { by.min(count as i64) };
                let at = if is_start { at } else { at.saturating_add(1) };
                Ok(at.clamp(0, count as i64) as usize)
            }
            FrameMode::Groups => Ok(self.group_edge(position, offset, preceding, is_start)),
            FrameMode::Range => self.range_edge(position, offset, preceding, is_start, zone),
        }
    }

    fn group_edge(
        &self,
        position: usize,
        offset: &Datum,
        preceding: bool,
        is_start: bool,
    ) -> usize {
        let mut by = offset.as_i64().unwrap_or(0);
        let mut group = self.peers[position];
        while by > 0 {
            let next = if preceding { group.start.checked_sub(1) } else { Some(group.end) };
            match next.and_then(|row| self.peers.get(row)) {
                Some(peers) => group = *peers,
                None => return if preceding { 0 } else { self.partition.len() },
            }
            by -= 1;
        }
        if is_start { group.start } else { group.end }
    }

    /// RANGE with an offset: by the value of the one order key.
    fn range_edge(
        &self,
        position: usize,
        offset: &Datum,
        preceding: bool,
        is_start: bool,
        zone: &TimeZone,
    ) -> SqlResult<usize> {
        let [key] = self.call.order.as_slice() else {
            let message =
                "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column";
            return Err(SqlError::new("42P20", message));
        };
        let here = &self.partition[position].keys[0];
        if here.is_null() {
            let rows = self.peers[position];
            return Ok(if is_start { rows.start } else { rows.end });
        }
        let edge =
            Edge::new(here, offset, preceding != key.descending, is_start != key.descending, zone)?;
        // In window order, rows before the edge are outside a start, rows up to it inside an end.
        let before = |member: &Member| match &member.keys[0] {
            Datum::Null => key.nulls_first,
            other => {
                let order = edge.locate(other);
                let order = if key.descending { order.reverse() } else { order };
                if is_start { order.is_lt() } else { order.is_le() }
            }
        };
        Ok(self.partition.partition_point(before))
    }
}
