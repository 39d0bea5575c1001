//! New rows on their way to the leaves.

use super::{Modifier, Policies, Stored};
use crate::deferred::Event;
use crate::table_code::TableCode;
use crate::write::lines::KeyLines;
use crate::write::{Writer, routing, violation};
use catalog::rows::Lineage;
use sql_base::Row;
use sql_error::SqlResult;
use std::sync::Arc;

/// The rows of a batch that go to one leaf, with that leaf's columns.
pub struct Group {
    pub leaf: Arc<TableCode>,
    pub rows: Vec<Row>,
    /// Of each row in the batch.
    pub positions: Vec<usize>,
}

impl Modifier<'_> {
    /// Returns the rows that no trigger has skipped, in their order.
    pub async fn insert(&mut self, rows: Vec<Row>) -> SqlResult<Vec<Stored>> {
        if !self.is_plain() {
            return Box::pin(self.insert_by_leaf(rows)).await;
        }
        let rows = self.writer(&self.root).insert(rows, &self.rules, self.effects).await?;
        Ok(rows.map(|row| self.stored(&self.root, row, false)).collect())
    }

    /// As [`Writer::load`], unless a trigger or a routine must see the rows. Returns how many were written.
    pub async fn load(
        &mut self,
        rows: Vec<Row>,
        lineage: Lineage,
        unconfirmed: &mut KeyLines,
    ) -> SqlResult<usize> {
        if self.has_triggers || self.instead || self.is_row_by_row {
            return Ok(self.insert(rows).await?.len());
        }
        let count = rows.len();
        for Group { leaf, rows, positions } in self.group(rows).await? {
            let (lines, rules) = (self.lines_at(&positions), self.rules_of(&leaf)?);
            let writer = Writer { lines: &lines, ..self.writer(&leaf) };
            writer.load(rows, lineage, &rules.get(), self.effects, unconfirmed).await?;
        }
        Ok(count)
    }

    async fn insert_by_leaf(&mut self, rows: Vec<Row>) -> SqlResult<Vec<Stored>> {
        let mut stored = Vec::with_capacity(rows.len());
        if self.instead {
            for row in rows {
                let done = self.fire_instead(Event::of_row(None, Some(row))).await;
                stored.extend(done.map_err(|error| self.writer(&self.root).blame(0, error))?);
            }
            return Ok(stored);
        }
        let mut written = Vec::with_capacity(rows.len());
        for Group { leaf, rows, positions } in self.group(rows).await? {
            let (lines, rules) = (self.lines_at(&positions), self.rules_of(&leaf)?);
            let writer = Writer { lines: &lines, ..self.writer(&leaf) };
            let rows = writer.insert(rows, &rules.get(), self.effects).await?;
            written
                .extend(positions.into_iter().zip(rows).map(|(at, row)| (at, leaf.clone(), row)));
        }
        written.sort_unstable_by_key(|(at, ..)| *at);
        for (_, leaf, row) in written {
            if self.has_triggers {
                self.after(&leaf, Event::of_row(None, Some(row.0.clone())), 0).await?;
            }
            stored.push(self.stored(&leaf, row, false));
        }
        Ok(stored)
    }

    /// Does all that precedes the write of new rows.
    pub async fn group(&self, rows: Vec<Row>) -> SqlResult<Vec<Group>> {
        if self.is_plain() {
            return Ok(vec![Group {
                leaf: self.root.clone(),
                positions: (0..rows.len()).collect(),
                rows,
            }]);
        }
        let mut groups: Vec<Group> = Vec::new();
        for (at, row) in rows.into_iter().enumerate() {
            let admitted = Box::pin(self.admit(row, |policies| &policies.insert)).await;
            let admitted = admitted.map_err(|error| self.writer(&self.root).blame(at, error))?;
            let Some((leaf, row)) = admitted else { continue };
            match groups.iter_mut().rfind(|group| group.leaf.table.oid == leaf.table.oid) {
                Some(group) => {
                    group.rows.push(row);
                    group.positions.push(at);
                }
                None => groups.push(Group { leaf, rows: vec![row], positions: vec![at] }),
            }
        }
        Ok(groups)
    }

    /// The leaf of a new row, and the row as that leaf's triggers leave it. `None`: one has skipped it.
    pub(super) async fn admit(
        &self,
        row: Row,
        policies: Policies,
    ) -> SqlResult<Option<(Arc<TableCode>, Row)>> {
        let leaf = routing::route(self.ctx, &self.root, &row)?;
        let mut event = Event::of_row(None, Some(routing::convert(row, &self.root, &leaf)));
        let (true, Some(mut row)) = (self.before(&leaf, &mut event).await?, event.new) else {
            return Ok(None);
        };
        self.check_policies(policies, &leaf, &row).await?;
        let is_as_routed = self.root.table.is_partitioned() && !self.has_triggers;
        if !is_as_routed && !routing::admits(self.ctx, &leaf, &row)? {
            // PostgreSQL reports NOT NULL and CHECK first.
            self.writer(&leaf).complete(&mut row, &self.rules_of(&leaf)?.get())?;
            return Err(violation::outside_partition(&leaf, &row, &self.ctx.types));
        }
        Ok(Some((leaf, row)))
    }

    fn lines_at(&self, positions: &[usize]) -> Vec<u64> {
        positions.iter().filter_map(|at| self.lines.get(*at).copied()).collect()
    }
}
