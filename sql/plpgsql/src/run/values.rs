//! The values of one call's variables, counted against `query_memory`.
//!
//! Variables that share a value count it once. Arguments belong to the caller, which counts them.

use crate::ast::VariableId;
use datum::{ArrayValue, Datum};
use sql_base::memory::Kept;
use sql_base::sharing::{own_bytes, shared_address};
use sql_error::SqlResult;
use std::sync::Arc;

/// The reservation changes in steps of this size, so that most calls and assignments leave the node's budget alone.
const STEP_BYTES: usize = 16 << 10;

pub(super) struct Values {
    values: Vec<Datum>,
    /// By variable: the size of its value, or zero if another holder counts that.
    counted: Vec<usize>,
    /// The sum of `counted`.
    bytes: usize,
    kept: Kept,
}

impl Values {
    /// # Errors
    /// 53200 if they do not fit.
    pub fn new(values: Vec<Datum>) -> SqlResult<Self> {
        let counted: Vec<usize> = values.iter().map(own_bytes).collect();
        let bytes = counted.iter().sum();
        let mut all = Self { values, counted, bytes: 0, kept: Kept::new() };
        all.resize(bytes)?;
        Ok(all)
    }

    /// # Errors
    /// 53200 if the value does not fit. The variable is then unchanged.
    #[inline]
    pub fn set(&mut self, id: VariableId, value: Datum) -> SqlResult<()> {
        // These share nothing, and keep their size.
        match (&mut self.values[id], &value) {
            (Datum::Bool(old), Datum::Bool(new)) => *old = *new,
            (Datum::Int4(old), Datum::Int4(new)) => *old = *new,
            (Datum::Int8(old), Datum::Int8(new)) => *old = *new,
            (Datum::Float8(old), Datum::Float8(new)) => *old = *new,
            _ => return self.set_and_count(id, value),
        }
        Ok(())
    }

    fn set_and_count(&mut self, id: VariableId, value: Datum) -> SqlResult<()> {
        let address = shared_address(&value);
        let old_address = shared_address(&self.values[id]);
        if address.is_some() && address == old_address {
            return Ok(());
        }
        let added = if self.other_holder(id, address).is_some() { 0 } else { value.size_bytes() };
        let next_holder = self.other_holder(id, old_address);
        let freed = if next_holder.is_some() { 0 } else { self.counted[id] };
        self.resize(self.bytes - freed + added)?;
        if let Some(holder) = next_holder {
            self.counted[holder] += self.counted[id];
        }
        (self.values[id], self.counted[id]) = (value, added);
        Ok(())
    }

    /// Sets FOUND or a loop counter, whose size does not change.
    pub fn set_scalar(&mut self, id: VariableId, value: impl Into<Datum>) {
        self.values[id] = value.into();
    }

    /// Replaces an item of an array, or appends one. Takes constant time unless the array is shared.
    ///
    /// # Errors
    /// As [`set`](Self::set).
    pub fn set_item(&mut self, id: VariableId, offset: usize, item: Datum) -> SqlResult<()> {
        let Datum::Array(array) = &self.values[id] else { return Ok(()) };
        if Arc::strong_count(array) > 1 {
            let mut copy = ArrayValue::clone(array);
            put(&mut copy, offset, item);
            return self.set(id, Datum::Array(Arc::new(copy)));
        }
        let freed = array.items.get(offset).map_or(0, Datum::size_bytes);
        let bytes = self.counted[id].saturating_sub(freed) + item.size_bytes();
        self.resize(self.bytes - self.counted[id] + bytes)?;
        self.counted[id] = bytes;
        if let Datum::Array(array) = &mut self.values[id] {
            put(Arc::make_mut(array), offset, item);
        }
        Ok(())
    }

    fn other_holder(&self, id: VariableId, address: Option<usize>) -> Option<VariableId> {
        address?;
        (0..self.values.len())
            .find(|other| *other != id && shared_address(&self.values[*other]) == address)
    }

    fn resize(&mut self, bytes: usize) -> SqlResult<()> {
        if bytes / STEP_BYTES != self.bytes / STEP_BYTES {
            self.kept.resize(bytes - bytes % STEP_BYTES)?;
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl std::ops::Deref for Values {
    type Target = [Datum];

    fn deref(&self) -> &[Datum] {
        &self.values
    }
}

fn put(array: &mut ArrayValue, offset: usize, item: Datum) {
    if offset < array.len() {
        array.items[offset] = item;
    } else {
        array.items.push(item);
        array.dims[0].length += 1;
    }
}
