//! The right side of a lookup join with stored rows: one table, or the arms of a union.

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
    Union {
        node: Arc<Node>,
        running: Option<(Input, Arc<[Row]>)>,
    },
}

impl Partners {
    /// `None` for a system relation.
    pub fn of(node: &Arc<Node>) -> Option<Self> {
        match &node.op {
            Op::Read(read) => Some(Self::Table(Box::new(Reader::new(node, read)))),
            Op::DynamicAppend(_) => Some(Self::Union { node: node.clone(), running: None }),
            _ => None,
        }
    }

    /// Begins anew, with the keys that these left rows give.
    pub fn seek(&mut self, context: &QueryContext, rows: &[Row]) -> SqlResult<()> {
        match self {
            Self::Table(reader) => reader.seek(context, rows.iter().map(Vec::as_slice)),
            Self::Union { node, running } => {
                *running = Some((Input::open(node, Demand::All), rows.into()));
                Ok(())
            }
        }
    }

    /// As [`Operator::next`].
    pub async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        match self {
            Self::Table(reader) => reader.next(context, wanted).await,
            Self::Union { running: Some((input, rows)), .. } => {
                let context = context.looking_up(rows.clone());
                Box::pin(input.next_for(&context, wanted, Needs::default)).await
            }
            Self::Union { running: None, .. } => Ok(None),
        }
    }

    /// For EXPLAIN ANALYZE. The operators of a union count their rows themselves.
    pub fn count(&self, context: &QueryContext, loops: usize, rows: usize) {
        if let Self::Table(reader) = self {
            reader.count(context, loops, rows);
        }
    }
}

/// The read of such a side. That of a union's first arm stands for all.
pub(super) fn first_read(node: &Node) -> Option<&Read> {
    match &node.op {
        Op::Read(read) => Some(read),
        Op::Project { input, .. } => first_read(input),
        Op::DynamicAppend(append) => first_read(append.arms.first()?),
        _ => None,
    }
}
