//! INSERT ... ON CONFLICT: rows one after the other, each against what is there by then.

use super::modifier::{Group, Modifier, Stored};
use super::routing::convert;
use super::row::Placed;
use super::unique::{Occupied, exclusive_keys};
use super::writer::{Change, ReadMark, Writer};
use super::{assign, holds, lock_refused, needs};
use crate::deferred::Event;
use crate::projection::passes;
use crate::row_subqueries::RowEvaluator;
use catalog::rows::{Externals, Lineage, externals_of};
use catalog::table::{IndexId, ROWS_INDEX};
use core_domain::hash::{HashMap, HashSet};
use core_domain::{
    Key, KvError, LockMode, LockedValue, ReadAt, SavepointKind, Unlock, Value, WaitPolicy,
};
use expr::Needs;
use plan::{ConflictAction, OnConflict, WritePlan};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};

/// How often others may come first before a place counts as taken.
const RACES_MAX: usize = 20;

/// Keys of rows that this statement has inserted or updated: not to be updated again.
#[derive(Default)]
pub(super) struct Touched {
    keys: HashSet<Key>,
    kept: Kept,
}

impl Touched {
    fn note(&mut self, key: Key) -> SqlResult<()> {
        let bytes = 2 * size_of::<Key>() + key.len();
        if self.keys.insert(key) { self.kept.bytes(bytes) } else { Ok(()) }
    }
}

/// Inserts a chunk; answers the rows inserted or updated.
pub(super) async fn insert<'a>(
    plan: &WritePlan,
    modifier: &mut Modifier<'a>,
    rows: Vec<Row>,
    clause: &'a OnConflict,
    touched: &mut Touched,
) -> SqlResult<Vec<Stored>> {
    let mut written = Vec::new();
    for group in modifier.group(rows).await? {
        written.extend(insert_group(plan, modifier, group, clause, touched).await?);
    }
    written.sort_unstable_by_key(|(position, _)| *position);
    Ok(written.into_iter().map(|(_, stored)| stored).collect())
}

async fn insert_group<'a>(
    plan: &WritePlan,
    modifier: &mut Modifier<'a>,
    Group { leaf, rows, positions }: Group,
    clause: &'a OnConflict,
    touched: &mut Touched,
) -> SqlResult<Vec<(usize, Stored)>> {
    // Rows in the way are read at their newest, whatever routines have done to them so far.
    modifier.read_at_mark = modifier.read_at_mark.map(|_| ReadMark::now(modifier.ctx));
    let (writer, rules) = (&modifier.writer(&leaf), modifier.rules_of(&leaf)?);
    let mut ground = Ground::new(plan, writer, clause)?;
    let mut arbiters = writer.code.indexes.iter().filter(|index| ground.covers(index.index.id));
    if arbiters.any(|index| writer.deferred_constraint(index).is_some()) {
        return Err(super::violation::deferrable_arbiter());
    }
    let mut placed = writer.place(rows, &rules.get()).await?;
    writer.defer_all(&mut placed)?;
    ground.prepare(&placed.iter().collect::<Vec<_>>()).await?;
    let nested_writes = || writer.ctx.calls_routines.then(|| writer.ctx.nested_writes());
    let when_prepared = nested_writes();
    let mut out = Vec::with_capacity(placed.len());
    for (place, position) in placed.into_iter().zip(positions) {
        // Only a routine that claims not to be volatile can write in the middle of a batch.
        if nested_writes() != when_prepared {
            return Err(SqlError::already_modified("updated"));
        }
        // What was in the way may have been moved by a row before this one.
        if ground.in_the_way(&place, &ground.occupied)?.is_none() && !ground.holds(&place) {
            ground.prepare(&[&place]).await?;
        }
        match (ground.in_the_way(&place, &ground.occupied)?, &clause.action) {
            (None, action) => {
                if matches!(action, ConflictAction::Nothing)
                    && writer.is_excluded(&place.row, ground.indexes.as_deref()).await?
                {
                    continue;
                }
                writer.refuse_duplicate(&place, &ground.occupied)?;
                if matches!(action, ConflictAction::Update { .. }) {
                    touched.note(place.key.clone())?;
                }
                let row_id = leaf.row_keys.row_id(&place.key);
                let row = writer.put(place, &mut ground.occupied).await?;
                modifier.effects.rows_written(writer, std::iter::once((None, &row))).await?;
                if modifier.has_triggers {
                    modifier.after(&leaf, Event::of_row(None, Some(row.clone())), 0).await?;
                }
                out.push((position, modifier.stored(&leaf, (row, row_id), false)));
            }
            (Some(_), ConflictAction::Nothing) => {}
            (Some(Obstacle { row: existing, .. }), ConflictAction::Update { .. }) => {
                if touched.keys.contains(&existing) {
                    return Err(twice());
                }
                let changed = ground.update(&existing, place.row, &clause.action, modifier).await?;
                if let Some((key, row)) = changed {
                    touched.note(existing)?;
                    touched.note(key)?;
                    out.push((position, row));
                }
            }
        }
    }
    writer.ctx.txn.spill().await?;
    Ok(out)
}

/// A row in the way, and by which of the arbiters, from zero.
struct Obstacle {
    row: Key,
    arbiter: usize,
}

/// What the rows of a chunk meet. A row in the way is locked itself, as by UPDATE, and not what is unique about
/// it; who does nothing only waits for those who change it.
struct Ground<'a> {
    writer: &'a Writer<'a>,
    plan: &'a WritePlan,
    clause: &'a OnConflict,
    /// The clause's arbiters, as indexes of the writer's table.
    indexes: Option<Vec<IndexId>>,
    occupied: Occupied,
    /// Rows as they were when they were locked last.
    met: HashMap<Key, (Row, Lineage, Externals)>,
    /// Those of them that are in the way of a place.
    kept: HashSet<Key>,
    /// Locked in a mode that leaves them as they are.
    only_held: HashSet<Key>,
}

impl<'a> Ground<'a> {
    fn new(plan: &'a WritePlan, writer: &'a Writer<'a>, clause: &'a OnConflict) -> SqlResult<Self> {
        let (occupied, met, kept, only_held) = Default::default();
        let in_leaf = |id: &IndexId| match plan.table.is_partitioned() {
            true => Some(
                writer
                    .ctx
                    .catalog
                    .partition_index(plan.table.index_by_id(*id)?.oid, &writer.code.table)?
                    .id,
            ),
            false => Some(*id),
        };
        let arbiters = clause.arbiters_for(&writer.ctx.eval())?;
        let indexes = arbiters.map(|ids| ids.iter().filter_map(in_leaf).collect());
        Ok(Self { writer, plan, clause, indexes, occupied, met, kept, only_held })
    }

    /// Finds what is in the way of `places`, and claims those where nothing is.
    async fn prepare(&mut self, places: &[&Placed]) -> SqlResult<()> {
        let ctx = self.writer.ctx;
        // A pinned statement's snapshot would hide its earlier rows.
        let may_be_pinned = ctx.calls_routines || self.plan.has_row_subqueries();
        let shown_at = if may_be_pinned { ReadAt::At(ctx.snapshot) } else { ReadAt::Snapshot };
        let mut left = self.settle(places, shown_at).await?;
        for _ in 0..RACES_MAX {
            if left.is_empty() {
                return Ok(());
            }
            self.writer.ctx.check_cancel()?;
            left = self.settle(&left, ReadAt::Latest).await?;
        }
        // An entry whose row has other values, as provisional writes may leave for a while: it counts.
        let keys = exclusive_keys(&self.writer.code, left);
        self.occupied.extend(self.writer.claim(keys, self.writer.ctx.wait()).await?);
        Ok(())
    }

    /// Meets the rows that are shown in the way of `places`, and claims the other places. Answers those where
    /// somebody came first.
    async fn settle<'p>(
        &mut self,
        places: &[&'p Placed],
        shown_at: ReadAt,
    ) -> SqlResult<Vec<&'p Placed>> {
        let keys: Vec<Key> =
            places.iter().flat_map(|place| self.arbiters(place)).cloned().collect();
        let values = self.writer.ctx.txn.multi_get(&keys, shown_at).await?;
        let shown = keys.into_iter().zip(values).collect();
        let mut found = Vec::with_capacity(places.len());
        for place in places {
            found.push((*place, self.in_the_way(place, &shown)?));
        }
        let mut late = Vec::new();
        // In the statement's order, and none together with one that is busy: who waits for a row has nothing yet of
        // those after it.
        let (mut left, mut together) = (&found[..], found.len());
        while !left.is_empty() {
            let (next, rest) = left.split_at(together.min(left.len()));
            let taken = match next {
                [_] => Some(self.take(next, self.writer.ctx.wait()).await?),
                _ => self.take_at_once(next).await?,
            };
            let Some(some) = taken else {
                together = 1;
                continue;
            };
            late.extend(some);
            (left, together) = (rest, 2 * together);
        }
        Ok(late)
    }

    /// `None`: somebody would have to be waited for, and nothing is held that was not held before.
    async fn take_at_once<'p>(
        &mut self,
        places: &[(&'p Placed, Option<Obstacle>)],
    ) -> SqlResult<Option<Vec<&'p Placed>>> {
        let txn = &self.writer.ctx.txn;
        let before = txn.savepoint(SavepointKind::Locks);
        let ground = (self.occupied.clone(), self.met.clone(), self.kept.clone());
        match self.take(places, WaitPolicy::NoWait).await {
            Err(error) if error.is_row_locked() => {
                (self.occupied, self.met, self.kept) = ground;
                txn.release_since(before).await?;
                Ok(None)
            }
            taken => taken.map(Some),
        }
    }

    /// Locks the rows in the way first, then the places where none is.
    async fn take<'p>(
        &mut self,
        places: &[(&'p Placed, Option<Obstacle>)],
        wait: WaitPolicy,
    ) -> SqlResult<Vec<&'p Placed>> {
        let (ctx, code) = (self.writer.ctx, &self.writer.code);
        if self.await_earlier_arbiters(places, wait).await? {
            return Ok(places.iter().map(|(place, _)| *place).collect());
        }
        let rows = places.iter().filter_map(|(_, row)| Some(row.as_ref()?.row.clone())).collect();
        let mut newer = self.meet(rows, wait).await?;
        let mut aside = Vec::new();
        let to_keep = self.met.len().saturating_sub(self.kept.len());
        self.kept.reserve(to_keep);
        self.occupied.reserve(to_keep);
        for (place, row) in places {
            let Some(Obstacle { row, .. }) = row else { continue };
            match self.compare(place, row)? {
                true => _ = self.kept.insert(row.clone()),
                false => aside.push(row.clone()),
            }
        }
        aside.retain(|row| !self.kept.contains(row));
        // Others may change or delete them from now on.
        aside.iter().for_each(|row| _ = self.met.remove(row));
        if !aside.is_empty() && matches!(self.clause.action, ConflictAction::Update { .. }) {
            ctx.txn.unlock(&aside, Unlock::LastRequest).await?;
        }
        newer.retain(|row| self.kept.contains(row));
        if !newer.is_empty() && ctx.txn.options().isolation.keeps_snapshot() {
            // Refused, unless they are the transaction's own.
            ctx.txn.lock(&newer, LockMode::Unchanged, wait).await?;
        }
        self.announce_changes(places, wait).await?;
        let mut free = Vec::new();
        for (place, _) in places {
            if self.in_the_way(place, &self.occupied)?.is_none() {
                free.push(*place);
            }
        }
        let mut claimed = self.claim(&free, wait).await?;
        let (mut late, mut claims) = (Vec::new(), HashSet::default());
        for place in free {
            match self.in_the_way(place, &claimed)? {
                Some(_) => late.push(place),
                None => claims.extend(place.unique_keys(code).cloned()),
            }
        }
        if !late.is_empty() {
            let mut others = exclusive_keys(code, late.iter().copied());
            others.retain(|key| !claims.contains(key));
            others.iter().for_each(|key| claimed.forget(key));
            ctx.txn.unlock(&others, Unlock::LastRequest).await?;
        }
        self.occupied.extend(claimed);
        Ok(late)
    }

    /// Arbiters are asked in their order: where a row is in the way by a later one, who inserts a value of an earlier one
    /// is waited for. Answers whether such a value is there by then.
    async fn await_earlier_arbiters(
        &self,
        places: &[(&Placed, Option<Obstacle>)],
        wait: WaitPolicy,
    ) -> SqlResult<bool> {
        let mut earlier = Vec::new();
        for (place, shown) in places {
            let count = shown.as_ref().map_or(0, |shown| shown.arbiter);
            earlier.extend(self.arbiters(place).take(count).cloned());
        }
        if earlier.is_empty() {
            return Ok(false);
        }
        if wait == WaitPolicy::NoWait {
            // One request for each range.
            earlier.sort_unstable();
        }
        let found = self.writer.ctx.txn.claim(&earlier, LockMode::Unchanged, wait).await?;
        Ok(found.iter().any(|found| matches!(found, LockedValue::Locked { value: Some(_), .. })))
    }

    /// Of the rows in the way that are only held, locks those for their change that WHERE is going to let through: in
    /// one request instead of one for each.
    async fn announce_changes(
        &mut self,
        places: &[(&Placed, Option<Obstacle>)],
        wait: WaitPolicy,
    ) -> SqlResult<()> {
        let ctx = self.writer.ctx;
        let (filter, changes_key) = match &self.clause.action {
            ConflictAction::Update {
                filter: Some(filter),
                changes_key,
                subqueries: None,
                reads_xmin: false,
                ..
            } if !filter.is_volatile()
                && !filter.calls_routine()
                && !self.plan.policies.is_active
                && !self.plan.table.is_partitioned() =>
            {
                (filter, *changes_key)
            }
            ConflictAction::Update { .. } | ConflictAction::Nothing => return Ok(()),
        };
        let mut rows = Vec::new();
        for (place, row) in places {
            let Some((key, (old, ..))) =
                row.as_ref().and_then(|shown| self.met.get_key_value(&shown.row))
            else {
                continue;
            };
            let mut both = [&old[..], &place.row[..]].concat();
            ctx.locked_values().fetch_row(&mut both, || Needs::of([filter])).await?;
            let is_updated = match passes(Some(filter), &both, &ctx.eval()) {
                Err(error) if error.sqlstate == sql_error::sqlstate::OUT_OF_MEMORY => {
                    return Err(error);
                }
                // Any other error comes again when it is this row's turn.
                outcome => outcome.unwrap_or(false),
            };
            if is_updated && self.only_held.remove(key) {
                rows.push(key.clone());
            }
        }
        rows.sort_unstable();
        ctx.txn.lock(&rows, changing(changes_key), wait).await?;
        Ok(())
    }

    /// Claims places where nothing is shown in the way as the clause has it. By another unique key a row may be: who
    /// only holds that row is not waited for.
    async fn claim(&self, free: &[&Placed], wait: WaitPolicy) -> SqlResult<Occupied> {
        let keys = exclusive_keys(&self.writer.code, free.iter().copied());
        let arbiters: Vec<Key> =
            free.iter().flat_map(|place| self.arbiters(place)).cloned().collect();
        if arbiters.len() == keys.len() && (keys.len() <= 1 || wait == WaitPolicy::NoWait) {
            return self.writer.claim(keys, wait).await;
        }
        if let Some(claimed) = self.writer.try_claim(&keys).await?
            && keys.iter().all(|key| claimed.get(key).is_none())
        {
            return Ok(claimed);
        }
        if wait == WaitPolicy::NoWait {
            return Err(KvError::LockNotAvailable { key: keys[0].clone() }.into());
        }
        let txn = &self.writer.ctx.txn;
        txn.unlock(&keys, Unlock::LastRequest).await?;
        // The arbiters are asked first, and who waits holds none of the places after the one that he waits for.
        if arbiters != keys[..1] {
            for key in &arbiters {
                if let Some(found) = self.writer.settled(key, wait).await? {
                    return Ok(Occupied::from_iter([(key.clone(), Some(found))]));
                }
            }
        }
        loop {
            let before = txn.savepoint(SavepointKind::Locks);
            let claimed = self.writer.claim_places(free).await?;
            if keys.iter().all(|key| claimed.get(key).is_none()) {
                return Ok(claimed);
            }
            txn.release_since(before).await?;
            // All at one moment: who came first with another key may have the arbiter's value, too.
            let now = keys.iter().cloned().zip(txn.multi_get(&keys, ReadAt::Latest).await?);
            let mut taken = now.filter(|(_, value)| value.is_some()).peekable();
            if taken.peek().is_some() {
                return Ok(taken.collect());
            }
            self.writer.ctx.check_cancel()?;
        }
    }

    /// Where a row would be in the way as the clause has it.
    fn arbiters<'s>(&'s self, place: &'s Placed) -> impl Iterator<Item = &'s Key> {
        let code = &self.writer.code;
        let row = (!code.row_keys.is_hidden() && self.covers(ROWS_INDEX)).then_some(&place.key);
        let entries = code.indexes.iter().zip(&place.entries);
        let entries = entries.filter(move |(index, _)| self.covers(index.index.id));
        let entries = entries.filter_map(|(_, entry)| entry.as_ref().filter(|e| e.exclusive));
        row.into_iter().chain(entries.map(|entry| &entry.key))
    }

    fn covers(&self, index: IndexId) -> bool {
        self.indexes.as_ref().is_none_or(|list| list.contains(&index))
    }

    /// What `occupied` has in the way of `place`.
    fn in_the_way(&self, place: &Placed, occupied: &Occupied) -> SqlResult<Option<Obstacle>> {
        let code = &self.writer.code;
        for (arbiter, key) in self.arbiters(place).enumerate() {
            if let Some(value) = occupied.get(key) {
                return Ok(Some(Obstacle { row: code.row_key(key, value)?, arbiter }));
            }
        }
        Ok(None)
    }

    /// Locks `rows` and notes what they are by now. Answers those that have changed since the snapshot.
    async fn meet(&mut self, mut rows: Vec<Key>, wait: WaitPolicy) -> SqlResult<Vec<Key>> {
        let mut newer = Vec::new();
        if rows.is_empty() {
            return Ok(newer);
        }
        rows.sort_unstable();
        rows.dedup();
        let ctx = self.writer.ctx;
        let mode = match self.clause.action {
            ConflictAction::Nothing => LockMode::Unchanged,
            // Whether it changes them, WHERE has yet to say.
            ConflictAction::Update { changes_key, filter: Some(_), .. } => {
                self.only_held.extend(rows.iter().cloned());
                if changes_key { LockMode::ForUpdate } else { LockMode::ForNoKeyUpdate }
            }
            ConflictAction::Update { changes_key, .. } => changing(changes_key),
        };
        let locked = ctx.txn.claim(&rows, mode, wait).await?;
        self.met.reserve(rows.len());
        for (key, locked) in rows.into_iter().zip(locked) {
            match locked {
                LockedValue::Locked { value: Some(value), committed_at, .. } => {
                    newer.extend((committed_at > ctx.snapshot).then(|| key.clone()));
                    let mut row = self.writer.code.decode_all(&value)?;
                    let needs = || Needs::columns(self.writer.unique_columns());
                    ctx.locked_values().fetch_row(&mut row, needs).await?;
                    self.met.insert(key, (row, Lineage::of(&value)?, externals_of(&value)?));
                }
                LockedValue::Locked { value: None, .. } => _ = self.met.remove(&key),
                LockedValue::Skipped => return Err(lock_refused()),
            }
        }
        Ok(newer)
    }

    /// Whether the newest version of a row is still in the way of `place`, as the clause has it. If so, all that it
    /// occupies of it is noted.
    fn compare(&mut self, place: &Placed, key: &Key) -> SqlResult<bool> {
        let Some((row, ..)) = self.met.get(key) else { return Ok(false) };
        let mut occupied = Occupied::default();
        if *key == place.key {
            occupied.set(key.clone(), Some(Value::new()));
        }
        let entries = self.writer.code.indexes.iter().zip(&place.entries);
        for (index, proposed) in entries.filter(|(index, _)| index.index.unique) {
            let entry = self.writer.old_entry(index, row, key)?.filter(|entry| entry.exclusive);
            if let (Some(entry), Some(proposed)) = (entry, proposed)
                && entry.key == proposed.key
            {
                occupied.set(entry.key, Some(entry.value));
            }
        }
        let is_in_the_way = self.in_the_way(place, &occupied)?.is_some();
        if is_in_the_way {
            self.occupied.extend(occupied);
        }
        Ok(is_in_the_way)
    }

    /// Whether `place` can be written to.
    fn holds(&self, place: &Placed) -> bool {
        place.unique_keys(&self.writer.code).all(|key| self.occupied.knows(key))
    }

    /// DO UPDATE; `None` if its WHERE or a trigger says no.
    async fn update<'m>(
        &mut self,
        key: &Key,
        excluded: Row,
        action: &'m ConflictAction,
        modifier: &mut Modifier<'m>,
    ) -> SqlResult<Option<(Key, Stored)>> {
        let &ConflictAction::Update {
            ref set,
            ref filter,
            reads_xmin,
            ref subqueries,
            changes_key,
            ref checks,
        } = action
        else {
            return Ok(None);
        };
        let (ctx, leaf) = (self.writer.ctx, &self.writer.code);
        let lost = || SqlError::internal("a row in the way was not met");
        let (old, mut lineage, externals) = self.met.get(key).cloned().ok_or_else(lost)?;

        let [mut old, excluded] = [old, excluded].map(|row| convert(row, leaf, &modifier.root));
        // The argument of a `substring` may be of the excluded row.
        ctx.locked_values()
            .fetch_row(&mut old, || needs::of_plan(self.plan).without_parts())
            .await?;
        // First, so that no expression of the statement sees a hidden row.
        modifier.check_existing(|policies| &policies.existing_update, "new", &old).await?;
        let mut both: Row = old.iter().cloned().chain(excluded).collect();
        if reads_xmin {
            both.push(datum::Datum::Oid(Box::pin(super::stored_xmin(ctx, leaf, key)).await?));
        }
        if let Some(subqueries) = subqueries {
            both = RowEvaluator::new(self.plan, ctx).extended(subqueries, &both).await?;
        }
        if !holds(filter.as_ref(), &both, ctx).await? {
            return Ok(None);
        }
        if self.only_held.remove(key) {
            ctx.txn.lock(std::slice::from_ref(key), changing(changes_key), ctx.wait()).await?;
        }
        // PostgreSQL holds it FOR UPDATE then, whatever the values are.
        if changes_key {
            lineage.rekeyed = ctx.txn.id();
        }
        let new = assign(set, &old, &both, ctx).await?;
        let replaced = self.plan.returns_versions().then(|| old.clone());
        let change = Change { key: key.clone(), old, lineage, externals, new };
        let updated = modifier.update_conflicting(leaf, change, checks, &mut self.occupied).await?;
        let Some(stored) = updated else { return Ok(None) };
        let key = match leaf.row_keys.is_hidden() {
            true => key.clone(),
            false => leaf.row_keys.of_row(&convert(stored.row.clone(), &modifier.root, leaf))?,
        };
        Ok(Some((key, Stored { old: replaced, ..stored })))
    }
}

fn changing(changes_key: bool) -> LockMode {
    match changes_key {
        true => LockMode::Exclusive,
        false => LockMode::NoKeyExclusive,
    }
}

fn twice() -> SqlError {
    SqlError::new("21000", "ON CONFLICT DO UPDATE command cannot affect row a second time")
        .with_hint(
            "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
        )
}
