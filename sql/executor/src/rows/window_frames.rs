//! The peers and the frame of each row of a partition, found in the order of the rows.
//!
//! ```text
//! order key     5 5 5 7 9 9      a peer group is a run of rows with equal keys
//! peer groups   0     3 4        each is stored as its first row, and its key if a RANGE offset needs that
//! ```
//!
//! The edge of a GROUPS frame is a lookup in that list. The edge of a RANGE frame moves on from where it was for the
//! previous group. So a spilled list is read sequentially.

use super::paged_rows::PagedRows;
use super::range_frame::Edge;
use datum::Datum;
use expr::work::STEP;
use expr::{EvalContext, Frame as Rows, WindowInput};
use plan::{FrameBound, WindowCall};
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::options::FrameMode;

/// The peer groups of one partition.
pub(super) struct PeerGroups {
    groups: PagedRows,
    keeps_keys: bool,
    rows: usize,
    /// How many groups [`locate`](Self::locate) has entered, and the last of them.
    entered: usize,
    peers: Rows,
}

impl PeerGroups {
    pub fn new(calls: &[WindowCall]) -> Self {
        let has_offset = |bound: &FrameBound| {
            matches!(bound, FrameBound::Preceding(_) | FrameBound::Following(_))
        };
        let keeps_keys = calls.iter().any(|WindowCall { frame, .. }| {
            frame.mode == FrameMode::Range && (has_offset(&frame.start) || has_offset(&frame.end))
        });
        // The list is read at the current row, and at both edges of each frame.
        let groups = PagedRows::new(1 + 2 * calls.len());
        Self { groups, keeps_keys, rows: 0, entered: 0, peers: Rows::default() }
    }

    /// Adds a row. One that starts a group comes with its first order key.
    pub fn push(&mut self, new_key: Option<Datum>, eval: &EvalContext<'_>) -> SqlResult<()> {
        if let Some(key) = new_key {
            let start = Datum::Int8(self.rows as i64);
            self.groups.push(if self.keeps_keys { vec![start, key] } else { vec![start] }, eval)?;
        }
        self.rows += 1;
        Ok(())
    }

    /// Must be called for each position in turn, once the partition is complete.
    pub fn locate(&mut self, position: usize, eval: &EvalContext<'_>) -> SqlResult<WindowInput> {
        if position == self.peers.end {
            self.entered += 1;
            let end = self.start(self.entered, eval)?;
            self.peers = Rows { start: position, end };
        }
        Ok(WindowInput {
            rows: self.rows,
            position,
            peers: self.peers,
            peer_group: self.entered - 1,
        })
    }

    pub fn clear(&mut self) {
        self.groups.clear();
        (self.rows, self.entered, self.peers) = (0, 0, Rows::default());
    }

    /// The first row of a group, or the end of the partition if it has no such group.
    fn start(&mut self, group: usize, eval: &EvalContext<'_>) -> SqlResult<usize> {
        if group >= self.groups.len() {
            return Ok(self.rows);
        }
        let start = self.groups.get(group, eval)?[0].as_i64();
        Ok(start.expect("a group begins with the number of its first row") as usize)
    }

    fn key(&mut self, group: usize, eval: &EvalContext<'_>) -> SqlResult<&Datum> {
        Ok(&self.groups.get(group, eval)?[1])
    }
}

/// The frames of one call in one partition.
pub(super) struct Framing {
    start: Bound,
    end: Bound,
    last: Rows,
}

impl Framing {
    /// # Errors
    /// 22013 for an offset that is NULL or negative.
    pub fn new(call: &WindowCall, eval: &EvalContext<'_>) -> SqlResult<Self> {
        let start = Bound::new(&call.frame.start, true, eval)?;
        let end = Bound::new(&call.frame.end, false, eval)?;
        Ok(Self { start, end, last: Rows::default() })
    }

    /// Must be called for each row in turn.
    pub fn frame(
        &mut self,
        call: &WindowCall,
        input: &WindowInput,
        groups: &mut PeerGroups,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Rows> {
        // In the other modes, peers have the same frame.
        if call.frame.mode == FrameMode::Rows || input.position == input.peers.start {
            let start = self.start.edge(call, input, groups, eval)?;
            let end = self.end.edge(call, input, groups, eval)?;
            self.last = Rows { start: start.min(end), end };
        }
        Ok(self.last)
    }
}

/// One side of a frame.
struct Bound {
    is_start: bool,
    offset: Datum,
    /// For RANGE with an offset: the first peer group after the last edge.
    group: usize,
}

impl Bound {
    fn new(bound: &FrameBound, is_start: bool, eval: &EvalContext<'_>) -> SqlResult<Self> {
        let (FrameBound::Preceding(expr) | FrameBound::Following(expr)) = bound else {
            return Ok(Self { is_start, offset: Datum::Null, group: 0 });
        };
        let offset = expr.eval(&[], eval)?;
        let which = if is_start { "starting" } else { "ending" };
        if offset.is_null() {
            return Err(SqlError::new(
                sqlstate::INVALID_PRECEDING_OR_FOLLOWING_SIZE,
                format!("frame {which} offset must not be null"),
            ));
        }
        if offset.as_i64().is_some_and(|offset| offset < 0) {
            let message = format!("frame {which} offset must not be negative");
            return Err(SqlError::new(sqlstate::INVALID_PRECEDING_OR_FOLLOWING_SIZE, message));
        }
        Ok(Self { is_start, offset, group: 0 })
    }

    /// The first row of the frame, or the row after its last.
    fn edge(
        &mut self,
        call: &WindowCall,
        input: &WindowInput,
        groups: &mut PeerGroups,
        eval: &EvalContext<'_>,
    ) -> SqlResult<usize> {
        let mode = call.frame.mode;
        let preceding = match if self.is_start { &call.frame.start } else { &call.frame.end } {
            FrameBound::UnboundedPreceding => return Ok(0),
            FrameBound::UnboundedFollowing => return Ok(input.rows),
            FrameBound::CurrentRow if mode == FrameMode::Rows => {
                return Ok(input.position + usize::from(!self.is_start));
            }
            FrameBound::CurrentRow => return Ok(self.edge_of(input.peers)),
            FrameBound::Preceding(_) => true,
            FrameBound::Following(_) => false,
        };
        match mode {
            FrameMode::Rows => Ok(self.moved(input.position, preceding).min(input.rows)),
            FrameMode::Groups => groups.start(self.moved(input.peer_group, preceding), eval),
            FrameMode::Range => self.range_edge(call, input, preceding, groups, eval),
        }
    }

    fn edge_of(&self, rows: Rows) -> usize {
        if self.is_start { rows.start } else { rows.end }
    }

    /// The row or group at the edge, counted from the `current` one. It may lie beyond the last.
    fn moved(&self, current: usize, preceding: bool) -> usize {
        let from = current + usize::from(!self.is_start);
        let by = self.offset.as_i64().unwrap_or(0) as usize;
        if preceding { from.saturating_sub(by) } else { from.saturating_add(by) }
    }

    /// RANGE with an offset: by the value of the one order key.
    fn range_edge(
        &mut self,
        call: &WindowCall,
        input: &WindowInput,
        preceding: bool,
        groups: &mut PeerGroups,
        eval: &EvalContext<'_>,
    ) -> SqlResult<usize> {
        let [key] = call.order.as_slice() else {
            let message =
                "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column";
            return Err(SqlError::new(sqlstate::WINDOWING_ERROR, message));
        };
        let (is_start, count) = (self.is_start, groups.groups.len());
        let here = groups.key(input.peer_group, eval)?;
        if here.is_null() {
            return Ok(self.edge_of(input.peers));
        }
        let (subtracts, is_lower) = (preceding != key.descending, is_start != key.descending);
        let edge = Edge::new(here, &self.offset, subtracts, is_lower, &eval.types.timezone)?;
        // In window order, rows before the edge are outside a start, rows up to it inside an end.
        let mut is_before = |group: usize| -> SqlResult<bool> {
            eval.charge(STEP)?;
            Ok(match groups.key(group, eval)? {
                Datum::Null => key.nulls_first,
                other => {
                    let order = edge.locate(other);
                    let order = if key.descending { order.reverse() } else { order };
                    if is_start { order.is_lt() } else { order.is_le() }
                }
            })
        };
        // An edge can move back: a month after January 31, 01:00 is earlier than a month after January 30, 23:00.
        while self.group > 0 && !is_before(self.group - 1)? {
            self.group -= 1;
        }
        while self.group < count && is_before(self.group)? {
            self.group += 1;
        }
        groups.start(self.group, eval)
    }
}
