//! Any aggregate inside DataFusion: one [`GroupState`] for each group, fed row by row.
//!
//! States are serialized when a partition hands them on, and when a GROUP BY spills. DataFusion then writes each group's
//! state to a sorted run, and later merges the runs in an order of its own. `string_agg` over a sorted subquery depends
//! on the order of its rows, so every state carries the number of its run, and is merged by that.
//!
//! ```text
//! spilled value   part*                                      (only ever read by the process that wrote it)
//! part            run u64, datums u64, datum*
//! datum           0u8 for NULL; or 1u8, type oid u32, length u32, payload of `datum::codec`
//! ```

use crate::arrays::{ColumnBuilder, read};
use crate::fault::from_sql;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, LargeBinaryBuilder};
use bytes::{Buf, BufMut};
use datafusion_common::{Result, internal_err};
use datafusion_expr::{EmitTo, GroupsAccumulator};
use datum::{Datum, codec};
use executor::rows::{CallShape, GroupState};
use expr::OwnedContext;
use sql_base::memory;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The share of the memory budget that one batch of spilled states may take: merging holds a batch of several runs.
const SPILLED_BATCHES_PER_BUDGET: usize = 4;

/// The states of one call, by DataFusion's group index.
pub(super) struct Groups {
    shape: Arc<CallShape>,
    context: OwnedContext,
    runs: Arc<AtomicU64>,
    batch_rows: usize,
    states: Vec<GroupState>,
    /// Spilled values that have been read back and wait for the rest of their group.
    parts: HashMap<usize, Vec<u8>>,
    /// Of `states` and `parts`, kept current: DataFusion asks after each batch.
    bytes: usize,
}

impl Groups {
    /// `runs` counts the runs that all accumulators of the call have spilled. `batch_rows`: the groups in one batch of a run.
    pub fn new(
        shape: Arc<CallShape>,
        context: OwnedContext,
        runs: Arc<AtomicU64>,
        batch_rows: usize,
    ) -> Self {
        Self {
            shape,
            context,
            runs,
            batch_rows,
            states: Vec::new(),
            parts: HashMap::new(),
            bytes: 0,
        }
    }

    fn grow_to(&mut self, groups: usize) -> SqlResult<()> {
        while self.states.len() < groups {
            let state = GroupState::new(&self.shape)?;
            self.bytes += state.size_bytes();
            self.states.push(state);
        }
        Ok(())
    }

    /// Feeds the rows that `group_of` assigns to a group.
    fn update(
        &mut self,
        columns: &[ArrayRef],
        group_of: impl Fn(usize) -> Option<usize>,
    ) -> SqlResult<()> {
        let context = self.context.borrow();
        let mut row = Vec::with_capacity(columns.len());
        for index in 0..columns.first().map_or(0, Array::len) {
            let Some(group) = group_of(index) else { continue };
            row.clear();
            for (column, ty) in columns.iter().zip(self.shape.column_types()) {
                row.push(read(column.as_ref(), index, ty)?);
            }
            let state = &mut self.states[group];
            let before = state.size_bytes();
            state.update(&row, &context)?;
            self.bytes = self.bytes + state.size_bytes() - before;
        }
        Ok(())
    }

    /// Removes the first groups, each with what was read back for it. Later ones are numbered from zero again.
    fn take(&mut self, emit_to: EmitTo) -> Vec<(GroupState, Option<Vec<u8>>)> {
        let states = emit_to.take_needed(&mut self.states).into_iter().enumerate();
        let taken: Vec<_> = states.map(|(at, state)| (state, self.parts.remove(&at))).collect();
        self.parts = self.parts.drain().map(|(at, parts)| (at - taken.len(), parts)).collect();
        for (state, parts) in &taken {
            self.bytes -= state.size_bytes() + parts.as_ref().map_or(0, Vec::len);
        }
        taken
    }

    fn finish(&mut self, emit_to: EmitTo) -> SqlResult<ArrayRef> {
        let groups = self.take(emit_to);
        let context = self.context.borrow();
        let mut column = ColumnBuilder::new(&self.shape.result, groups.len());
        for (mut state, parts) in groups {
            let mut parts = read_parts(&parts.unwrap_or_default())?;
            parts.sort_by_key(|(run, _)| *run);
            for (_, part) in parts {
                state.merge(part, &context)?;
            }
            column.append(&state.finish(&context)?)?;
        }
        Ok(column.finish())
    }

    fn spill(&mut self, emit_to: EmitTo) -> SqlResult<ArrayRef> {
        let batch_bytes =
            self.bytes / self.states.len().max(1) * self.states.len().min(self.batch_rows);
        if batch_bytes > memory::budget() / SPILLED_BATCHES_PER_BUDGET {
            let name = self.shape.function.def.name;
            let detail = format!("The groups of {name} are too large to be merged from disk.");
            return Err(SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(detail));
        }
        let run = self.runs.fetch_add(1, Ordering::Relaxed);
        let mut column = LargeBinaryBuilder::new();
        for (state, parts) in self.take(emit_to) {
            self.context.borrow().charge(state.size_bytes())?;
            let mut value = parts.unwrap_or_default();
            write_part(run, &state.into_state(), &mut value);
            column.append_value(value);
        }
        Ok(Arc::new(column.finish()))
    }

    fn read_back(&mut self, spilled: &ArrayRef, groups: impl Iterator<Item = usize>) {
        for (value, group) in spilled.as_binary::<i64>().iter().zip(groups) {
            let value = value.unwrap_or_default();
            self.parts.entry(group).or_default().extend_from_slice(value);
            self.bytes += value.len();
        }
    }
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> Result<()> {
        from_sql(self.grow_to(total_groups))?;
        let passes = |row| filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
        from_sql(self.update(values, |row| passes(row).then(|| groups[row])))
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        from_sql(self.finish(emit_to))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![from_sql(self.spill(emit_to))?])
    }

    fn merge_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        total_groups: usize,
    ) -> Result<()> {
        from_sql(self.grow_to(total_groups))?;
        self.read_back(&values[0], groups.iter().copied());
        Ok(())
    }

    fn convert_to_state(&self, _: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        internal_err!("partial aggregation is never skipped")
    }

    fn size(&self) -> usize {
        self.bytes + self.states.capacity() * size_of::<GroupState>()
    }
}

fn write_part(run: u64, state: &[Datum], out: &mut Vec<u8>) {
    out.put_u64_le(run);
    out.put_u64_le(state.len() as u64);
    for datum in state {
        out.put_u8(u8::from(!datum.is_null()));
        if !datum.is_null() {
            codec::write_type(&datum.natural_type(), out);
            out.put_u32_le(0);
            let start = out.len();
            codec::write_datum(datum, out);
            let length = (out.len() - start) as u32;
            out[start - size_of::<u32>()..start].copy_from_slice(&length.to_le_bytes());
        }
    }
}

/// Each part's run and state.
fn read_parts(mut input: &[u8]) -> SqlResult<Vec<(u64, Vec<Datum>)>> {
    let mut parts = Vec::new();
    while !input.is_empty() {
        let part = read_part(&mut input);
        parts.push(
            part.ok_or_else(|| SqlError::new(sqlstate::DATA_CORRUPTED, "a spill file is damaged"))?,
        );
    }
    Ok(parts)
}

fn read_part(input: &mut &[u8]) -> Option<(u64, Vec<Datum>)> {
    let (run, count) = (input.try_get_u64_le().ok()?, input.try_get_u64_le().ok()?);
    let mut state = Vec::new();
    for _ in 0..count {
        if input.try_get_u8().ok()? == 0 {
            state.push(Datum::Null);
            continue;
        }
        let ty = codec::read_type(input)?;
        let length = input.try_get_u32_le().ok()? as usize;
        state.push(codec::read_datum(&ty, input.split_off(..length)?).ok()?);
    }
    Some((run, state))
}
