//! The right side of a lookup join with stored rows: one table, or a plan that begins with a lookup.

use super::read::Reader;
use crate::execution::{Batch, Demand, Input, Operator, QueryContext};
use expr::Needs;
use plan::physical::{Node, Op, Read};
use sql_base::Row;
use sql_error::SqlResult;
use std::sync::Arc;

pub(super) enum Partners {
    Table(Box<Reader>),
    /// It is opened anew for each set of left rows.
    Plan {
        node: Arc<Node>,
        keys: Arc<[usize]>,
        running: Option<(Input, Arc<[Row]>)>,
    },
}

impl Partners {
    /// `None` for a system relation.
    pub fn of(node: &Arc<Node>) -> Option<Self> {
        match &node.op {
            Op::Read(read) => Some(Self::Table(Box::new(Reader::new(node, read)))),
            Op::Keyed { input, keys } => {
                Some(Self::Plan { node: input.clone(), keys: keys.clone(), running: None })
            }
            _ => None,
        }
    }

    /// Begins anew, with the keys that these left rows give.
    pub fn seek(&mut self, context: &QueryContext, rows: &[Row]) -> SqlResult<()> {
        match self {
            Self::Table(reader) => reader.seek(context, rows.iter().map(Vec::as_slice)),
            Self::Plan { node, keys, running } => {
                let key_row = |row: &Row| keys.iter().map(|at| row[*at].clone()).collect();
                *running =
                    Some((Input::open(node, Demand::All), rows.iter().map(key_row).collect()));
                Ok(())
            }
        }
    }

    /// As [`Operator::next`].
    pub async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        match self {
            Self::Table(reader) => reader.next(context, wanted).await,
            Self::Plan { running: Some((input, rows)), .. } => {
                let context = context.looking_up(rows.clone());
                Box::pin(input.next_for(&context, wanted, Needs::default)).await
            }
            Self::Plan { running: None, .. } => Ok(None),
        }
    }

    /// Frees what the last [`seek`](Self::seek) has read.
    pub fn rewind(&mut self) {
        match self {
            Self::Table(reader) => {
                reader.rewind();
            }
            Self::Plan { running, .. } => *running = None,
        }
    }

    /// For EXPLAIN ANALYZE. The operators of a plan count their rows themselves.
    pub fn count(&self, context: &QueryContext, loops: usize, rows: usize) {
        if let Self::Table(reader) = self {
            reader.count(context, loops, rows);
        }
    }
}

/// The read that such a side begins with. That of a union's first arm stands for all.
pub(super) fn first_read(mut node: &Node) -> Option<&Read> {
    loop {
        match &node.op {
            Op::Read(read) => return Some(read),
            Op::DynamicAppend(append) => node = append.arms.first()?,
            _ => node = node.inputs().into_iter().next()?,
        }
    }
}
