//! Exchanges in DataFusion's plan. To the operators above, each is a source.

use super::{Participant, gather};
use crate::arrays::arrow_type;
use crate::fault::{from_sql, into_datafusion};
use crate::operators::lower::{BATCH_ROWS, Lowered, Lowering, Needed, Slot};
use crate::operators::stage::{Batches, batch_of, checked, mapped, schema_of, stage};
use crate::operators::widths::in_batches;
use arrow::array::new_null_array;
use datafusion_common::{Result, internal_datafusion_err};
use executor::execution::{QueryContext, readers_max};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use plan::physical::{Exchange, Node, Routing};
use std::sync::Arc;

impl Lowering {
    pub(in crate::operators) fn exchange(
        &mut self,
        node: &Arc<Node>,
        exchange: &Exchange,
        needed: &Needed,
    ) -> Result<Lowered> {
        let unsent = needed.iter().filter(|field| exchange.columns.binary_search(field).is_err());
        let fields = Vec::from_iter(exchange.columns.iter().chain(unsent).copied());
        let schema = schema_of(fields.iter().map(|field| arrow_type(&node.fields[*field].ty.ty)));
        let mut slots = vec![None; node.fields.len()];
        for (at, field) in fields.iter().enumerate() {
            slots[*field] = Some(Slot { at, ..Slot::default() });
        }
        let (own, context) = (node.clone(), self.context.clone());
        let pages = if matches!(exchange.routing, Routing::Gather) {
            stage(schema.clone(), 1, move |_, task| {
                let rows = gather::run(own.clone(), context.clone()).boxed();
                let pages = stream::once(rows).map_ok(|rows| rows.into_batches());
                let pages = pages.map_err(into_datafusion).try_flatten().boxed();
                Ok(in_batches(pages, task.session_config().batch_size()))
            })
        } else {
            let number = self.lower_producer(node, exchange, &mut slots)?;
            let is_large = node.estimate.rows > (2 * BATCH_ROWS) as f64;
            let copies = if self.is_parallel && is_large { readers_max(&context.exec) } else { 1 };
            stage(schema.clone(), copies, move |_, task| {
                Ok(in_batches(received(number, &context)?, task.session_config().batch_size()))
            })
        };
        let (own, profile) = (node.clone(), self.context.exec.profile.clone());
        profile.iter().for_each(|profile| profile.record(node, |actual| actual.loops += 1));
        let plan = mapped(pages, schema.clone(), move |batch| {
            let rows = batch.num_rows();
            profile.iter().for_each(|profile| profile.record(&own, |sum| sum.rows += rows as u64));
            let unsent = schema.fields().iter().skip(batch.num_columns());
            let nulls = unsent.map(|field| new_null_array(field.data_type(), rows));
            batch_of(&schema, batch.columns().iter().cloned().chain(nulls).collect(), rows)
        });
        Ok(Lowered { plan: checked(plan, &self.context.eval.facts), slots })
    }

    /// The rows that this node sends to `exchange`, in any order.
    pub(super) fn sent_rows(&mut self, exchange: &Exchange) -> Result<Lowered> {
        let columns = exchange.columns.iter().copied();
        self.lower_input(&exchange.input, &columns.clone().collect(), true)?.only(columns)
    }

    /// Lowers this node's producer, unless it runs already, so that `slots` lead runtime filters to its scans. Every worker has the same
    /// filters there. Returns the exchange's number.
    fn lower_producer(
        &mut self,
        node: &Arc<Node>,
        exchange: &Exchange,
        slots: &mut [Option<Slot>],
    ) -> Result<usize> {
        let participant = Participant::of(&self.context).ok_or_else(outside_run)?;
        let number = participant.layout.exchange_number(node).ok_or_else(outside_run)?;
        self.has_exchange = true;
        if participant.is_unlowered(number) {
            let sent = self.sent_rows(exchange)?;
            exchange.columns.iter().zip(sent.slots).for_each(|(field, slot)| slots[*field] = slot);
            participant.keep_lowered(number, sent.plan, self.row_bytes);
        }
        Ok(number)
    }
}

fn received(number: usize, context: &QueryContext) -> Result<Batches> {
    let participant = Participant::of(context).ok_or_else(outside_run)?;
    let pages =
        stream::try_unfold((participant, true), move |(participant, is_first)| async move {
            if is_first && !participant.layout.exchanges[number].plan.is_from_coordinator {
                participant.start(number);
            }
            let page = from_sql(participant.inboxes[number].next().await)?;
            Ok(page.map(|page| (page, (participant, false))))
        });
    Ok(pages.boxed())
}

fn outside_run() -> datafusion_common::DataFusionError {
    internal_datafusion_err!("an exchange is outside its run")
}
