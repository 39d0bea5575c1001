//! Rows and index entries of one table: the level below SQL's statements.

use super::lines::KeyLines;
use super::logging::Logs;
use super::postponed::Postponed;
use super::provisional::Replacement;
use super::referential::Effects;
use super::row::{self, EntryChange, Placed, Rules};
use super::unique::{Occupied, exclusive_keys};
use super::{routing, violation};
use crate::deferred::Unchecked;
use crate::execution::ExecContext;
use crate::statistics::activity::Changes;
use crate::table_code::{IndexCode, TableCode};
use catalog::keys::IndexEntry;
use catalog::publication::Action;
use catalog::rows::{Externals, Lineage, externals_of};
use core_domain::hash::{HashMap, HashSet};
use core_domain::{Key, LockMode, PackedRows, ReadAt, SavepointKind, Value};
use datum::Datum;
use parking_lot::Mutex;
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// A larger row without a primary key goes through the write buffer, which enforces the limit on its size.
const UNBUFFERED_BYTES_MAX: usize = 1 << 20;

pub struct Writer<'a> {
    pub ctx: &'a Arc<ExecContext>,
    pub code: Arc<TableCode>,
    /// COPY's line for each row of the batch; empty for other statements.
    pub lines: &'a [u64],
    /// The partitioned table that the statement names, if `code` is one of its partitions.
    pub root: Option<Arc<TableCode>>,
    /// If routines may run: the moment before the old rows were read.
    pub read_at_mark: Option<ReadMark>,
    pub unchecked: Unchecked,
    /// A vector index that is behind, and the rows for which the statement has yet to wait.
    pub in_long_queue: Mutex<Option<(catalog::Oid, u32)>>,
    pub logs: Logs,
}

#[derive(Clone, Copy)]
pub struct ReadMark {
    /// In the transaction's writes.
    pub place: u64,
    nested_writes: u64,
}

impl ReadMark {
    pub fn now(ctx: &ExecContext) -> Self {
        Self {
            place: ctx.txn.savepoint(SavepointKind::Position).0,
            nested_writes: ctx.nested_writes(),
        }
    }
}

/// A row to be replaced. Its key is locked.
pub struct Change {
    pub key: Key,
    pub old: Row,
    /// That of `old`.
    pub lineage: Lineage,
    /// Those of `old` as it is stored, whether they have been fetched or not.
    pub externals: Externals,
    pub new: Row,
}

/// A row to be deleted. Its key is locked.
pub struct Doomed {
    pub key: Key,
    pub row: Row,
    /// As [`Change::externals`].
    pub externals: Externals,
}

impl AsMut<[Datum]> for Doomed {
    fn as_mut(&mut self) -> &mut [Datum] {
        &mut self.row
    }
}

impl<'a> Writer<'a> {
    pub fn new(ctx: &'a Arc<ExecContext>, code: Arc<TableCode>) -> Self {
        Self {
            ctx,
            code,
            lines: &[],
            root: None,
            read_at_mark: None,
            unchecked: Unchecked::default(),
            in_long_queue: Mutex::default(),
            logs: Logs::default(),
        }
    }

    /// # Errors
    /// 27000 if a routine has written the row since the statement read it. `verb`: what was to be done to it.
    pub(super) fn refuse_stale(&self, key: &Key, verb: &str) -> SqlResult<()> {
        match self.read_at_mark {
            Some(mark) if self.ctx.txn.has_written(key, mark.place) => {
                Err(SqlError::already_modified(verb))
            }
            _ => Ok(()),
        }
    }

    /// The same just before the write. A large transaction forgets which keys it has written, so it compares the rows.
    async fn refuse_stale_rows(
        &self,
        rows: Vec<(&Key, &Row, &Externals)>,
        verb: &str,
    ) -> SqlResult<()> {
        rows.iter().try_for_each(|(key, ..)| self.refuse_stale(key, verb))?;
        let ctx = self.ctx;
        if !ctx.txn.summary().has_spilled
            || self.read_at_mark.is_none_or(|mark| mark.nested_writes == ctx.nested_writes())
        {
            return Ok(());
        }
        let keys: Vec<Key> = rows.iter().map(|(key, ..)| Key::clone(key)).collect();
        let stored = ctx.txn.multi_get(&keys, ReadAt::Latest).await?;
        for ((_, old, externals), stored) in rows.into_iter().zip(stored) {
            let Some(stored) = stored else { return Err(SqlError::already_modified(verb)) };
            let is_same =
                |(now, old): (&Datum, &Datum)| now.is_external() || expr::is_identical(now, old);
            if externals_of(&stored)? != *externals
                || !self.code.decode_all(&stored)?.iter().zip(old).all(is_same)
            {
                return Err(SqlError::already_modified(verb));
            }
        }
        Ok(())
    }

    /// Inserts whole rows; answers them with generated columns filled in.
    ///
    /// # Errors
    /// 23502, 23514, 23505. Foreign keys are checked by `Effects::finish`.
    pub async fn insert(
        &self,
        rows: Vec<Row>,
        rules: &Rules<'_>,
        effects: &mut Effects,
    ) -> SqlResult<impl ExactSizeIterator<Item = (Row, Option<i64>)> + use<>> {
        let mut placed = self.place(rows, rules).await?;
        let first = placed.first().and_then(|place| self.code.row_keys.row_id(&place.key));
        self.defer_all(&mut placed)?;
        let rows =
            self.insert_placed(placed, Occupied::default(), effects).await?.into_iter().enumerate();
        // Hidden row ids are consecutive.
        Ok(rows.map(move |(at, row)| (row, first.map(|first| first + at as i64))))
    }

    /// `occupied`: the places that need no claim.
    async fn insert_placed(
        &self,
        placed: Vec<Placed>,
        mut occupied: Occupied,
        effects: &mut Effects,
    ) -> SqlResult<Vec<Row>> {
        let looked_for = self.looked_for(&placed);
        effects.expect_parents(self, placed.iter().map(|place| &place.row));
        let mut keys = exclusive_keys(&self.code, &placed);
        keys.retain(|key| !occupied.knows(key));
        occupied.extend(self.claim_in_turn(&keys, &HashSet::default()).await?);
        drop(keys);
        self.refuse_newer(looked_for, &occupied).await?;
        let mut inserted = Vec::with_capacity(placed.len());
        for (at, place) in placed.into_iter().enumerate() {
            self.refuse_duplicate(&place, &occupied).map_err(|error| self.blame(at, error))?;
            let row = self.put(place, &mut occupied).await;
            inserted.push(row.map_err(|error| self.blame(at, error))?);
        }
        effects.rows_written(self, inserted.iter().map(|row| (None, row))).await?;
        self.ctx.txn.spill().await?;
        Ok(inserted)
    }

    /// Inserts rows that nobody asks back: COPY. A duplicate may be found late, at the latest by
    /// [`Writer::settle`]. It displaces nothing: no later statement may read a snapshot that has rows in their places.
    /// Whether others were there before, nobody asks: all get `lineage`.
    ///
    /// # Errors
    /// As `insert`.
    pub async fn load(
        &self,
        rows: Vec<Row>,
        lineage: Lineage,
        rules: &Rules<'_>,
        effects: &mut Effects,
        unconfirmed: &mut KeyLines,
    ) -> SqlResult<()> {
        let mut placed = self.place(rows, rules).await?;
        self.defer_all(&mut placed)?;
        let (mut new, mut value) = (PackedRows::default(), Vec::new());
        let lineage = self.stamped(lineage);
        // A hidden key needs no check. It goes with the checked keys once that costs no lock, to bypass the write buffer.
        let is_sending = self.ctx.txn.summary().is_sending;
        let is_hidden = self.code.row_keys.is_hidden();
        for (at, Placed { row, key, entries, .. }) in placed.iter().enumerate() {
            let put = |key: &Key, value| {
                self.ctx.txn.put(key.clone(), value).map_err(|error| self.blame(at, error))
            };
            self.write_inverted(None, Some((key, row))).map_err(|error| self.blame(at, error))?;
            self.log(None, Some(row))?;
            value.clear();
            let stored = self.with_pointers(row).await.map_err(|error| self.blame(at, error))?;
            self.code.encoder.append(&stored, lineage, &mut value);
            let indexed = entries.iter().flatten().map(|own| own.key.len() + own.value.len());
            let bytes = key.len() + value.len() + indexed.sum::<usize>();
            self.ctx.add_data(&self.code.table, bytes).map_err(|error| self.blame(at, error))?;
            if !is_hidden {
                unconfirmed.note(key, self.lines[at]);
            }
            match !is_hidden || (is_sending && value.len() <= UNBUFFERED_BYTES_MAX) {
                true => new.push(key.as_ref(), &value),
                false => put(key, Value::copy_from_slice(&value))?,
            }
            for IndexEntry { key, value, exclusive } in entries.iter().flatten() {
                if *exclusive {
                    unconfirmed.note(key, self.lines[at]);
                    new.push(key.as_ref(), value);
                } else {
                    put(key, value.clone())?;
                }
            }
        }
        if !new.is_empty()
            && let Some(key) = self.ctx.txn.insert(new, self.ctx.wait()).await?
        {
            return Err(self.blame_line(unconfirmed.line_of(&key), self.duplicate(&placed, &key)?));
        }
        self.ctx.count_changes(&self.code, Changes::inserted(placed.len()));
        if unconfirmed.is_full() {
            self.settle(unconfirmed).await?;
        }
        self.ctx.txn.spill().await?;
        effects.rows_written(self, placed.iter().map(|place| (None, &place.row))).await
    }

    /// Waits until the store has checked the keys of every `load` so far.
    ///
    /// # Errors
    /// 23505.
    pub async fn settle(&self, unconfirmed: &mut KeyLines) -> SqlResult<()> {
        if let Some(key) = self.ctx.txn.insert(PackedRows::default(), self.ctx.wait()).await? {
            return Err(self.blame_line(unconfirmed.line_of(&key), self.duplicate(&[], &key)?));
        }
        unconfirmed.clear();
        Ok(())
    }

    /// What to say about `key`, which holds something. Its row may be of an earlier batch: then the
    /// key alone tells its columns.
    pub(super) fn duplicate(&self, placed: &[Placed], key: &Key) -> SqlResult<SqlError> {
        if key.table() != Some(self.code.table.id) {
            return Writer::new(self.ctx, routing::leaf_at(self.ctx, key)?).duplicate(&[], key);
        }
        let types = &self.ctx.types;
        let columns_of = |keys| violation::columns_of(&self.code, keys, key);
        if self.code.row_keys.span().contains(key) {
            let row = match placed.iter().find(|place| place.key == *key) {
                Some(place) => place.row.clone(),
                None => columns_of(self.code.row_keys.keys())?,
            };
            return Ok(violation::duplicate_row_key(&self.code, &row, types));
        }
        for (at, index) in self.code.indexes.iter().enumerate() {
            if index.keys.all().contains(key) {
                let of =
                    |place: &&Placed| place.entries[at].as_ref().is_some_and(|e| e.key == *key);
                let row = match placed.iter().find(of) {
                    Some(place) => place.row.clone(),
                    None => return violation::duplicate_of_key(&self.code, index, key, types),
                };
                return Ok(violation::duplicate_entry(&self.code, index, &row, &self.ctx.eval()));
            }
        }
        Ok(SqlError::internal(format!("{key} is of no index of {}", self.code.table.name)))
    }

    pub(super) fn refuse_duplicate(&self, place: &Placed, occupied: &Occupied) -> SqlResult<()> {
        let types = &self.ctx.types;
        if !self.code.row_keys.is_hidden() && occupied.get(&place.key).is_some() {
            return Err(violation::duplicate_row_key(&self.code, &place.row, types));
        }
        for (index, entry) in self.code.indexes.iter().zip(&place.entries) {
            if let Some(entry) = entry
                && entry.exclusive
                && occupied.get(&entry.key).is_some()
            {
                return Err(violation::duplicate_entry(
                    &self.code,
                    index,
                    &place.row,
                    &self.ctx.eval(),
                ));
            }
        }
        Ok(())
    }

    /// Replaces rows, and fills in the generated columns of the new ones. The statement may go on by what is in
    /// `occupied`. New entries of DEFERRABLE constraints are left to `postponed`, if there is that.
    ///
    /// # Errors
    /// 23502, 23514, 23505, 27000.
    pub(super) async fn update(
        &self,
        changes: &mut [Change],
        rules: &Rules<'_>,
        effects: &mut Effects,
        occupied: &mut Occupied,
        mut postponed: Option<&mut Postponed>,
    ) -> SqlResult<()> {
        if changes.iter().any(|change| !change.externals.is_empty()) {
            Box::pin(self.fetch_for_update(changes, rules)).await?;
        }
        for change in &mut *changes {
            if let Err(error) = self.complete(&mut change.new, rules) {
                return Err(Box::pin(self.with_failing_values(error, &mut change.new, rules)).await);
            }
        }
        // What each change removes and adds: (position of the index, its entries).
        let mut plans = Vec::with_capacity(changes.len());
        let (mut to_lock, mut left, mut refreshed) = (Vec::new(), HashSet::default(), Vec::new());
        // Others may move the entry while this row is still laid over theirs.
        let leaves_all = self.ctx.is_provisional;
        for change in &*changes {
            let key = self.moved_key(change)?;
            let mut changes_key = key.is_some();
            let mut entries = Vec::new();
            // The values of an index that it leaves alone have not been fetched.
            let may_skip = !change.externals.is_empty() && key.is_none() && !leaves_all;
            for (at, index) in self.code.indexes.iter().enumerate() {
                if may_skip && index.is_unaffected(&change.old, &change.new) {
                    continue;
                }
                let new = (key.as_ref().unwrap_or(&change.key), &change.new[..]);
                let mut entry =
                    EntryChange::new(index, (&change.key, &change.old), new, &self.ctx.eval())?;
                if entry.is_unchanged() && !leaves_all {
                    continue;
                }
                let keeps_place = !leaves_all && entry.changes_only_included(index);
                if keeps_place && index.index.is_valid() && !index.is_deferrable {
                    refreshed.extend(entry.after);
                    continue;
                }
                // No foreign key refers to a partial index: its entries' own locks are enough.
                changes_key |= !keeps_place
                    && entry.is_unique()
                    && index.index.is_plain()
                    && index.index.is_valid();
                if index.is_deferrable && !entry.is_unchanged() {
                    Box::pin(self.locate(index, &mut entry.before)).await?;
                    self.defer(index, &mut entry.after)?;
                }
                if let Some(postponed) = postponed.as_mut().filter(|_| index.is_deferrable)
                    && unique_key(&entry.after)
                        .is_some_and(|new| unique_key(&entry.before) != Some(new))
                {
                    postponed.new.extend(entry.after.take());
                }
                entries.push((at, entry));
            }
            // The row may have been locked as one whose keys stay.
            let row = changes_key.then(|| change.key.clone());
            for old in
                row.into_iter().chain(entries.iter().filter_map(|(_, e)| unique_key(&e.before)))
            {
                to_lock.push(old.clone());
                left.insert(old);
            }
            to_lock.extend(key.clone());
            to_lock.extend(entries.iter().filter_map(|(_, e)| unique_key(&e.after)));
            let lineage = self.handed_on(change, key.as_ref(), changes_key && !leaves_all);
            plans.push((key, lineage, entries));
        }
        if self.read_at_mark.is_some() {
            let old = changes
                .iter()
                .map(|change| (&change.key, &change.old, &change.externals))
                .collect();
            Box::pin(self.refuse_stale_rows(old, "updated")).await?;
        }
        occupied.extend(self.claim_in_turn(&to_lock, &left).await?);
        if !refreshed.is_empty() {
            Box::pin(self.refresh_entries(refreshed)).await?;
        }
        if plans.iter().any(|plan| plan.0.is_some()) && self.records_deletions() {
            let moved = changes.iter().zip(&plans).filter(|(_, plan)| plan.0.is_some());
            let keys: Vec<Key> = moved.map(|(change, _)| change.key.clone()).collect();
            Box::pin(self.record_deletions(keys)).await?;
        }
        for (change, (moved, lineage, entries)) in changes.iter().zip(plans) {
            let types = &self.ctx.types;
            if let Some(new_key) = &moved {
                if occupied.get(new_key).is_some() {
                    return Err(violation::duplicate_row_key(&self.code, &change.new, types));
                }
                self.ctx.txn.delete(change.key.clone())?;
                occupied.set(change.key.clone(), None);
                self.ctx.host.current_rows().note_move(&change.key, Some(new_key), &*self.ctx.txn);
            }
            self.log(Some(&change.old), Some(&change.new))?;
            let value = self.encode_change(change, lineage).await?;
            let key = moved.unwrap_or_else(|| change.key.clone());
            // The DELETE behind an ON DELETE SET NULL must work at the limit too.
            if !effects.is_in_action {
                self.ctx.add_data(&self.code.table, key.len() + value.len())?;
            }
            self.write_inverted(Some((&change.key, &change.old)), Some((&key, &change.new)))?;
            occupied.set(key.clone(), Some(value.clone()));
            self.ctx.txn.put(key, value)?;
            for (at, mut entry) in entries {
                entry
                    .before
                    .take_if(|e| !self.code.indexes[at].may_remove(e, occupied.get(&e.key)));
                let same_key = entry.keeps_key();
                let (removed, after) = entry.into_writes();
                if let Some(removed) = removed {
                    occupied.set(removed.clone(), None);
                    self.ctx.txn.delete(removed)?;
                }
                if let Some(after) = after {
                    if after.exclusive && !same_key && occupied.get(&after.key).is_some() {
                        let index = &self.code.indexes[at];
                        return Err(violation::duplicate_entry(
                            &self.code,
                            index,
                            &change.new,
                            &self.ctx.eval(),
                        ));
                    }
                    occupied.set(after.key.clone(), Some(after.value.clone()));
                    self.ctx.txn.put(after.key, after.value)?;
                }
            }
        }
        self.ctx.txn.spill().await?;
        self.ctx.count_changes(&self.code, Changes::updated(changes.len()));
        effects.rows_written(self, changes.iter().map(|c| (Some(&c.old), &c.new))).await?;
        for change in &*changes {
            effects.row_changed(self, &change.old, Some(&change.new))?;
        }
        Ok(())
    }

    /// Overwrites entries whose INCLUDE columns have changed. That does not wait for the foreign keys that refer to them.
    async fn refresh_entries(&self, mut entries: Vec<IndexEntry>) -> SqlResult<()> {
        entries.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        let unique =
            Vec::from_iter(entries.iter().filter(|own| own.exclusive).map(|own| own.key.clone()));
        if !unique.is_empty() {
            self.ctx.txn.claim(&unique, LockMode::NoKeyExclusive, self.ctx.wait()).await?;
        }
        Ok(entries.into_iter().try_for_each(|own| self.ctx.txn.put(own.key, own.value))?)
    }

    /// The lineage of a row's new version.
    fn handed_on(&self, change: &Change, moves_to: Option<&Key>, changes_key: bool) -> Lineage {
        let lineage = moves_to.map_or(change.lineage, |to| change.lineage.moved(&change.key, to));
        self.stamped(row::updated_lineage(&*self.ctx.txn, &change.key, lineage, changes_key))
    }

    fn stamped(&self, lineage: Lineage) -> Lineage {
        Lineage { xmin: Some(self.ctx.xmin()), ..lineage }
    }

    /// Removes rows whose keys are locked.
    pub async fn delete(&self, rows: &mut [Doomed], effects: &mut Effects) -> SqlResult<()> {
        if rows.iter().any(|row| !row.externals.is_empty()) {
            Box::pin(self.fetch_for_delete(rows)).await?;
        }
        rows.iter().try_for_each(|doomed| self.log(Some(&doomed.row), None))?;
        if self.records_deletions() {
            let keys: Vec<Key> = rows.iter().map(|doomed| doomed.key.clone()).collect();
            Box::pin(self.record_deletions(keys)).await?;
        }
        self.delete_unlogged(rows, effects).await
    }

    /// The columns that [`delete`](Self::delete) reads for index entries and foreign keys. `None`: it may read any.
    pub(super) fn read_by_delete(&self) -> Option<Vec<usize>> {
        let is_unlogged = matches!(self.log_of(Action::Delete), Ok(None));
        if !is_unlogged || self.ctx.is_provisional || self.read_at_mark.is_some() {
            return None;
        }
        let code = &self.code;
        let indexes = code.indexes.iter().chain(&code.inverted);
        let mut columns: Vec<usize> = indexes.flat_map(IndexCode::columns).collect();
        columns.extend(code.table.key_ordinals());
        columns.iter().all(|at| *at < code.width()).then_some(columns)
    }

    async fn delete_unlogged(&self, rows: &[Doomed], effects: &mut Effects) -> SqlResult<()> {
        let mut removed = Vec::with_capacity(rows.len());
        let (mut to_lock, mut unique) = (Vec::new(), Vec::new());
        for Doomed { key, row, .. } in rows {
            self.write_inverted(Some((key, row)), None)?;
            removed.push(key.clone());
            for index in &self.code.indexes {
                let mut entry = self.old_entry(index, row, key)?;
                if index.is_deferrable {
                    Box::pin(self.locate(index, &mut entry)).await?;
                }
                match entry {
                    Some(entry) if entry.exclusive => {
                        to_lock.push(entry.key.clone());
                        unique.push((index, entry));
                    }
                    entry => removed.extend(entry.map(|entry| entry.key)),
                }
            }
        }
        if self.read_at_mark.is_some() {
            let old = rows.iter().map(|own| (&own.key, &own.row, &own.externals)).collect();
            Box::pin(self.refuse_stale_rows(old, "deleted")).await?;
        }
        // Whoever wants to insert the same unique value waits for this transaction.
        let occupied = self.claim(to_lock, self.ctx.wait()).await?;
        unique.retain(|(index, entry)| index.may_remove(entry, occupied.get(&entry.key)));
        removed.extend(unique.into_iter().map(|(_, entry)| entry.key));
        for key in removed {
            self.ctx.txn.delete(key)?;
        }
        for Doomed { key, row, externals } in rows {
            self.delete_values(key, row, externals)?;
            self.ctx.host.current_rows().note_move(key, None, &*self.ctx.txn);
        }
        self.ctx.txn.spill().await?;
        self.ctx.count_changes(&self.code, Changes::deleted(rows.len()));
        for Doomed { row, .. } in rows {
            effects.row_changed(self, row, None)?;
        }
        Ok(())
    }

    /// Rows under locked keys give way to others, all at once: constraints see the outcome only. No value may be external.
    ///
    /// # Errors
    /// As `insert`.
    pub async fn replace(
        &self,
        changes: Vec<Replacement>,
        rules: &Rules<'_>,
        effects: &mut Effects,
    ) -> SqlResult<()> {
        let (mut gone, mut changed) = (Vec::new(), Vec::new());
        let (mut before, mut new) = (Vec::new(), Vec::new());
        let mut stored: HashMap<Key, Option<Value>> = HashMap::default();
        let mut held = Occupied::default();
        for Replacement { key, old, new: row, locked } in changes {
            if let Some((value, committed_at)) = locked {
                stored.insert(key.clone(), value);
                // Otherwise the claim keeps aside what the snapshot shows there.
                if committed_at <= self.ctx.snapshot {
                    held.set_free(key.clone(), committed_at);
                }
            }
            match (old, row) {
                (Some(old), Some(row)) => {
                    before.push(Some(old.clone()));
                    changed.push(Doomed { key, row: old, externals: Externals::new() });
                    new.push(row);
                }
                (None, Some(row)) => {
                    before.push(None);
                    new.push(row);
                }
                (Some(old), None) => {
                    gone.push(Doomed { key, row: old, externals: Externals::new() })
                }
                (None, None) => {}
            }
        }
        let mut keys: Vec<Key> = changed.iter().chain(&gone).map(|old| old.key.clone()).collect();
        keys.retain(|key| !stored.contains_key(key));
        let read = self.ctx.txn.multi_get(&keys, ReadAt::Latest).await?;
        stored.extend(keys.into_iter().zip(read));
        for old in changed.iter_mut().chain(&mut gone) {
            old.externals = externals_of(stored[&old.key].as_deref().unwrap_or_default())?;
        }
        let mut placed = self.place(new, rules).await?;
        let gone_keys: HashSet<&Key> = gone.iter().map(|own| &own.key).collect();
        for place in &mut placed {
            // Who waits for such a row goes on with it.
            let old = stored.get(&place.key).and_then(Option::as_deref);
            let old = old.filter(|_| !gone_keys.contains(&place.key));
            place.heritage = old.map(Lineage::of).transpose()?;
        }
        drop(gone_keys);
        if self.records_deletions() {
            Box::pin(self.record_deletions(vacated(&changed, &placed))).await?;
        }
        self.delete(&mut gone, effects).await?;
        // What becomes of their relatives is asked when the new rows are there.
        self.delete_unlogged(&changed, &mut Effects::default()).await?;
        self.log_replaced(&changed, &placed)?;
        // A large transaction forgets the locks of the writes that it has sent.
        if self.ctx.txn.summary().has_spilled {
            held = Occupied::default();
        }
        let new = self.insert_placed(placed, held, &mut Effects::default()).await?;
        effects.rows_written(self, before.iter().map(Option::as_ref).zip(&new)).await?;
        for (old, new) in before.iter().zip(&new) {
            if let Some(old) = old {
                effects.row_changed(self, old, Some(new))?;
            }
        }
        Ok(())
    }

    /// Completes new rows and works out where they go.
    pub(super) async fn place(&self, rows: Vec<Row>, rules: &Rules<'_>) -> SqlResult<Vec<Placed>> {
        let hidden = match self.code.row_keys.is_hidden() {
            true if let Some(ids) =
                self.ctx.host.take_reserved_row_ids(self.code.table.oid, rows.len()) =>
            {
                ids
            }
            true => {
                let (host, min) = (&self.ctx.host, self.code.table.row_id_min);
                host.shared()
                    .numbers
                    .row_ids(rows.len(), min, host.row_id_source(&self.code.table))
                    .await?
            }
            false => 0..0,
        };
        let mut hidden = hidden.into_iter();
        let (mut placed, eval) = (Vec::with_capacity(rows.len()), self.ctx.eval());
        for (at, row) in rows.into_iter().enumerate() {
            let place = Placed::new(row, hidden.next(), rules, &self.code, &eval);
            placed.push(place.map_err(|error| self.blame(at, error))?);
        }
        Ok(placed)
    }

    /// Whether `rows` satisfy NOT NULL and CHECK. Nothing is written.
    ///
    /// # Errors
    /// 23502, 23514.
    pub fn check(&self, rows: &mut [Row], rules: &Rules<'_>) -> SqlResult<()> {
        let mut rows = rows.iter_mut().enumerate();
        rows.try_for_each(|(at, row)| self.complete(row, rules).map_err(|e| self.blame(at, e)))
    }

    /// Writes a row at its place, which is free.
    pub(super) async fn put(&self, place: Placed, occupied: &mut Occupied) -> SqlResult<Row> {
        let born = || row::inserted_lineage(&*self.ctx.txn, occupied.was_used(&place.key));
        let lineage = self.stamped(place.heritage.unwrap_or_else(born));
        self.write_inverted(None, Some((&place.key, &place.row)))?;
        if place.heritage.is_none() {
            self.log(None, Some(&place.row))?;
        }
        let value = self.encode_new(&place.row, lineage).await?;
        let (row, writes) = place.into_writes(value, &self.code);
        for IndexEntry { key, value, exclusive } in writes {
            self.ctx.add_data(&self.code.table, key.len() + value.len())?;
            if exclusive {
                occupied.set(key.clone(), Some(value.clone()));
            }
            self.ctx.txn.put(key, value)?;
        }
        self.ctx.count_changes(&self.code, Changes::inserted(1));
        Ok(row)
    }

    /// Generated columns, NOT NULL, CHECK.
    pub(super) fn complete(&self, row: &mut Row, rules: &Rules<'_>) -> SqlResult<()> {
        rules.complete(row, 0..self.code.width(), &self.code, &self.ctx.eval())
    }

    /// The entry of a stored row in an index; `None` if the index leaves the row out.
    pub(super) fn old_entry(
        &self,
        index: &IndexCode,
        row: &[Datum],
        key: &Key,
    ) -> SqlResult<Option<IndexEntry>> {
        index.entry_to_remove(row, key, &self.ctx.eval())
    }

    /// The row's new key, if it changes.
    fn moved_key(&self, change: &Change) -> SqlResult<Option<Key>> {
        if self.code.row_keys.is_hidden() {
            return Ok(None);
        }
        let key = self.code.row_keys.of_row(&change.new)?;
        Ok((key != change.key).then_some(key))
    }
}

/// The keys of `old` that none of `new` has.
fn vacated(old: &[Doomed], new: &[Placed]) -> Vec<Key> {
    let taken: HashSet<&Key> = new.iter().map(|place| &place.key).collect();
    old.iter().filter(|row| !taken.contains(&row.key)).map(|row| row.key.clone()).collect()
}

fn unique_key(entry: &Option<IndexEntry>) -> Option<Key> {
    entry.as_ref().filter(|entry| entry.exclusive).map(|entry| entry.key.clone())
}
