//! Window functions for one row of a sorted partition. They read no rows, since the partition may be on disk: lag, say,
//! names the row whose value it wants. Aggregates in windows are the executor's: it feeds an `Accumulator` with the rows
//! of each frame.

use crate::error::Result;
use datum::Datum;
use sql_error::SqlError;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WindowFunction {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
    Ntile,
    Lag,
    Lead,
    FirstValue,
    LastValue,
    NthValue,
}

/// Rows `start..end` of the partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Frame {
    pub start: usize,
    pub end: usize,
}

/// Where a row is in its partition. Rows and peer groups count from zero.
#[derive(Clone, Copy, Debug)]
pub struct WindowInput {
    /// The size of the partition.
    pub rows: usize,
    pub position: usize,
    /// The rows equal to it in the window's order (itself included).
    pub peers: Frame,
    pub peer_group: usize,
}

/// The result for one row, or where the executor finds it.
#[derive(Clone, Debug)]
pub enum WindowValue {
    Computed(Datum),
    /// The first argument, evaluated for this row of the partition.
    ArgumentAt(usize),
    /// The third argument of lag or lead, or NULL if the call has none.
    Default,
}

impl WindowFunction {
    /// Whether the frame clause matters.
    pub fn uses_frame(self) -> bool {
        match self {
            Self::FirstValue | Self::LastValue | Self::NthValue => true,
            Self::RowNumber
            | Self::Rank
            | Self::DenseRank
            | Self::PercentRank
            | Self::CumeDist
            | Self::Ntile
            | Self::Lag
            | Self::Lead => false,
        }
    }

    /// `frame` matters only if [`uses_frame`](Self::uses_frame). `number` is the integer argument, `None` for NULL: the
    /// buckets of ntile, the offset of lag and lead, or the n of nth_value.
    ///
    /// # Errors
    /// 22014 for a bad argument of ntile, 22016 for one of nth_value.
    pub fn evaluate(
        self,
        input: &WindowInput,
        frame: Frame,
        number: Option<i64>,
    ) -> Result<WindowValue> {
        let WindowInput { rows, position, peers, peer_group } = *input;
        let ordinal = |index: usize| WindowValue::Computed(Datum::Int8(index as i64 + 1));
        let share = |part: usize, whole: usize| {
            WindowValue::Computed(Datum::Float8(part as f64 / whole.max(1) as f64))
        };
        Ok(match (self, number) {
            (Self::RowNumber, _) => ordinal(position),
            (Self::Rank, _) => ordinal(peers.start),
            (Self::DenseRank, _) => ordinal(peer_group),
            (Self::PercentRank, _) => share(peers.start, rows - 1),
            (Self::CumeDist, _) => share(peers.end, rows),
            (Self::FirstValue, _) => within(frame, frame.start),
            (Self::LastValue, _) => within(frame, frame.end.saturating_sub(1)),
            (Self::Ntile | Self::Lag | Self::Lead | Self::NthValue, None) => {
                WindowValue::Computed(Datum::Null)
            }
            (Self::Ntile, Some(buckets)) => WindowValue::Computed(ntile(input, buckets)?),
            (Self::Lag, Some(offset)) => shifted(input, -offset),
            (Self::Lead, Some(offset)) => shifted(input, offset),
            (Self::NthValue, Some(n)) => nth_value(frame, n)?,
        })
    }
}

/// The first `rows % buckets` buckets have one row more.
fn ntile(input: &WindowInput, buckets: i64) -> Result<Datum> {
    if buckets <= 0 {
        return Err(SqlError::new("22014", "argument of ntile must be greater than zero"));
    }
    let (rows, row) = (input.rows as i64, input.position as i64);
    let (size, larger) = (rows / buckets, rows % buckets);
    let boundary = larger * (size + 1);
    let bucket =
        if row < boundary { row / (size + 1) } else { larger + (row - boundary) / size.max(1) };
    Ok(Datum::Int4(bucket as i32 + 1))
}

fn shifted(input: &WindowInput, offset: i64) -> WindowValue {
    match usize::try_from(input.position as i64 + offset) {
        Ok(position) if position < input.rows => WindowValue::ArgumentAt(position),
        _ => WindowValue::Default,
    }
}

fn nth_value(frame: Frame, n: i64) -> Result<WindowValue> {
    if n <= 0 {
        return Err(SqlError::new("22016", "argument of nth_value must be greater than zero"));
    }
    Ok(within(frame, frame.start + n as usize - 1))
}

fn within(frame: Frame, position: usize) -> WindowValue {
    match (frame.start..frame.end).contains(&position) {
        true => WindowValue::ArgumentAt(position),
        false => WindowValue::Computed(Datum::Null),
    }
}
