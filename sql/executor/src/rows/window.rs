//! The results of one window call over a whole partition, row by row.
//!
//! The call's arguments are evaluated first, once for each row, into a list of their own. A function that looks at other rows
//! reads that list, so the partition's rows can be given out as their results become known.

use super::keys::values;
use super::paged_rows::PagedRows;
use super::window_aggregate::FrameAggregate;
use super::window_frames::{Framing, PeerGroups};
use crate::execution::QueryContext;
use datum::Datum;
use expr::{
    EvalContext, Expr, Frame, FunctionKind, WindowFunction as Builtin, WindowInput, WindowValue,
};
use plan::{WindowCall, WindowFunction};
use sql_error::{SqlError, SqlResult};
use std::ops::Range;
use syntax::options::FrameExclude;

/// Where lag and lead have their default, which is evaluated only for the rows that use it.
const DEFAULT_ARGUMENT: usize = 2;

pub(super) struct Evaluator {
    /// `None` if the function ignores the frame.
    framing: Option<Framing>,
    function: Function,
}

enum Function {
    Builtin(BuiltinCall),
    Aggregate(FrameAggregate),
}

impl Evaluator {
    /// `partition` is complete, and in the window's order.
    pub fn new(
        call: &WindowCall,
        partition: &mut PagedRows,
        context: &QueryContext,
    ) -> SqlResult<Self> {
        let exclude = call.frame.exclude;
        let uses_frame = builtin(call).is_none_or(Builtin::uses_frame);
        let framing = uses_frame.then(|| Framing::new(call, &context.eval.borrow())).transpose()?;
        let function = match &call.function {
            WindowFunction::Window { args, .. } => {
                let kind = builtin(call)
                    .ok_or_else(|| SqlError::internal("a window call of no window function"))?;

                Function::Builtin(BuiltinCall::new(kind, args, partition, context)?)
            }
            WindowFunction::Aggregate(aggregate) => {
                Function::Aggregate(FrameAggregate::new(aggregate, exclude, partition, context)?)
            }
        };
        Ok(Self { framing, function })
    }

    /// Must be called for each `row` of the partition in turn.
    pub fn result(
        &mut self,
        call: &WindowCall,
        row: &[Datum],
        input: &WindowInput,
        groups: &mut PeerGroups,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Datum> {
        let frame = match &mut self.framing {
            Some(framing) => framing.frame(call, input, groups, eval)?,
            None => input.peers,
        };
        let function = match &mut self.function {
            Function::Aggregate(aggregate) => return aggregate.over(frame, input, eval),
            Function::Builtin(function) => function,
        };
        let number = function.number(input.position, eval)?;
        let exclude =
            if function.kind.uses_frame() { call.frame.exclude } else { FrameExclude::NoOthers };
        // The function sees the frame with its gaps closed.
        let gaps = gaps(exclude, frame, input);
        let closed = Frame { end: frame.end - gaps[0].len() - gaps[1].len(), ..frame };
        Ok(match function.kind.evaluate(input, closed, number)? {
            WindowValue::Computed(value) => value,
            WindowValue::ArgumentAt(position) => {
                let skip = |at: usize, gap: &Range<usize>| {
                    if at < gap.start { at } else { at + gap.len() }
                };
                function.arguments.get(gaps.iter().fold(position, skip), eval)?[0].clone()
            }
            WindowValue::Default => match default_of(call) {
                Some(default) => default.eval(row, eval)?,
                None => Datum::Null,
            },
        })
    }
}

/// The rows of `frame` that EXCLUDE leaves out, in order.
fn gaps(exclude: FrameExclude, frame: Frame, input: &WindowInput) -> [Range<usize>; 2] {
    let WindowInput { position, peers, .. } = *input;
    let gaps = match exclude {
        FrameExclude::NoOthers => [0..0, 0..0],
        FrameExclude::CurrentRow => [position..position + 1, 0..0],
        FrameExclude::Group => [peers.start..peers.end, 0..0],
        FrameExclude::Ties => [peers.start..position, position + 1..peers.end],
    };
    gaps.map(|gap| gap.start.max(frame.start)..gap.end.min(frame.end))
}

/// `None` for an aggregate.
pub(super) fn builtin(call: &WindowCall) -> Option<Builtin> {
    match &call.function {
        WindowFunction::Window { function, .. } => match function.def.kind {
            FunctionKind::Window(kind) => Some(kind),
            _ => None,
        },
        WindowFunction::Aggregate(_) => None,
    }
}

fn default_of(call: &WindowCall) -> Option<&Expr> {
    match &call.function {
        WindowFunction::Window { args, .. } => args.get(DEFAULT_ARGUMENT),
        WindowFunction::Aggregate(_) => None,
    }
}

struct BuiltinCall {
    kind: Builtin,
    /// By row, without the default.
    arguments: PagedRows,
    width: usize,
}

impl BuiltinCall {
    fn new(
        kind: Builtin,
        args: &[Expr],
        partition: &mut PagedRows,
        context: &QueryContext,
    ) -> SqlResult<Self> {
        let (eval, width) = (context.eval.borrow(), args.len().min(DEFAULT_ARGUMENT));
        let rows = match kind {
            _ if width == 0 => 0,
            Builtin::Ntile => 1,
            _ => partition.len(),
        };
        // They are read at the current row, and at the row whose value is the result.
        let mut arguments = PagedRows::new(2);
        for position in 0..rows {
            let row = partition.get(position, &eval)?;
            arguments.push(values(&args[..width], row, context)?, &eval)?;
        }
        Ok(Self { kind, arguments, width })
    }

    /// The integer argument, as [`Builtin::evaluate`] takes it.
    fn number(&mut self, position: usize, eval: &EvalContext<'_>) -> SqlResult<Option<i64>> {
        Ok(match (self.kind, self.width) {
            (Builtin::Ntile, _) => self.arguments.get(0, eval)?[0].as_i64(),
            (_, 2) => self.arguments.get(position, eval)?[1].as_i64(),
            _ => Some(1),
        })
    }
}
