//! Which rows an UPDATE or DELETE changes: found at the snapshot, then, a chunk at a time, locked and
//! looked at again if they have changed since.
//!
//! ```text
//! UPDATE t SET n = n + 1 WHERE id = 7              lock
//! UPDATE t SET n = n + 1 WHERE id = 7 AND n < 9    read ─▶ lock     nothing locked if n is 9
//! ```
//!
//! A row that the snapshot does not show, or not as one that matches, is neither waited for nor held
//! (PostgreSQL's manual, 13.2.1). Where the key is the whole condition the row is nearly always there,
//! and the lock answers it: whether the snapshot has it is asked only if the answer leaves a doubt.
//!
//! A scan that cannot meet what is written behind it finds a chunk at a time, too: such a statement may change more
//! rows than there is memory for their keys.

use super::key_changes::KeyChanges;
use super::modifier::{Modifier, Stored};
use super::{CHUNK_ROWS, holds, lock_refused, routing, triggers};
use crate::access::{Cursor, pinned_key};
use crate::execution::{ExecContext, QueryContext};
use crate::partitions::locate;
use crate::projection::passes;
use crate::row_locks::{let_go, refused};
use crate::rows;
use crate::table_code::{TableCode, row_key};
use catalog::TableDescriptor;
use catalog::rows::{Externals, Lineage, externals_of};
use core_domain::hash::{HashMap, HashSet};
use core_domain::{Key, KvError, KvResult, LockMode, LockedValue, ReadAt, Unlock};
use datum::Datum;
use expr::{Expr, Needs};
use plan::optimize::{self, Plans};
use plan::{Access, MergeAction, Rel, SourceId, SourceRows, TargetSource, WriteOp, WritePlan};
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::{SqlError, SqlResult};
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

/// A wait for a pinned key is looked into after this long: it may be for a row that is only being
/// inserted. Most waits for a hot row are shorter.
const LOOK_AFTER: Duration = Duration::from_millis(100);

/// A row to change: its newest version, locked.
pub(super) struct Target {
    pub key: Key,
    pub old: Row,
    pub lineage: Lineage,
    pub externals: Externals,
    /// Columns of other tables that came with it.
    pub extra: Row,
    /// Somebody has committed this version since the snapshot.
    pub has_changed: bool,
}

impl AsMut<[Datum]> for Target {
    fn as_mut(&mut self) -> &mut [Datum] {
        &mut self.old
    }
}

/// What is asked again of rows that have changed since the snapshot.
enum Question<'p> {
    Condition(Option<&'p Expr>),
    /// The whole query, over their newest versions and the other tables as they were: what it works out from a
    /// row must not be of an older one.
    Query {
        rel: &'p Rel,
        key_width: usize,
        joined: SourceId,
        target: Option<SourceId>,
        has_xmin: bool,
    },
}

/// The keys that were found.
pub(super) struct Targets<'p> {
    /// With what a query answered: [row key][columns of other tables].
    found: std::vec::IntoIter<(Key, Row)>,
    /// Finds more, when these have been changed.
    scan: Option<Box<Scan<'p>>>,
    /// Further answers of a query that cannot be asked again, for a row that it has found beside several.
    partners: HashMap<Key, Vec<Row>>,
    question: Question<'p>,
    /// The only key found is what the statement names; nobody has looked for its row.
    pinned: bool,
    /// Keys of displaced rows under which the transaction's own row was found, and not the old one.
    displacing: HashSet<Key>,
    /// The primary key is assigned.
    may_move: bool,
    /// Where rows of earlier chunks have been moved to: somebody may have deleted the row that was found there.
    moved_to: HashSet<Key>,
    /// The table that the statement names. Targets have its columns.
    code: Arc<TableCode>,
    /// The table that stores the last chunk.
    leaf: Arc<TableCode>,
    ctx: Arc<ExecContext>,
    /// Unless `key_changes` knows better.
    mode: LockMode,
    key_changes: Option<KeyChanges<'p>>,
    /// Counts `found`.
    kept: Kept,
}

/// Begins to find the rows of `plan`, an UPDATE or DELETE.
pub(super) async fn find<'p>(
    plan: &'p WritePlan,
    source: &'p TargetSource,
    code: &Arc<TableCode>,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Targets<'p>> {
    let (set, mode) = match &plan.op {
        WriteOp::Update(update) => (&update.set[..], update.lock_mode()),
        WriteOp::Insert(_) | WriteOp::Delete(_) | WriteOp::Merge(_) => {
            (&[][..], LockMode::Exclusive)
        }
    };
    let mut targets = of_keys(plan, Vec::new(), mode, code, ctx);
    if mode == LockMode::Exclusive && !set.is_empty() && !plan.table.covers_others() {
        targets.key_changes = KeyChanges::of(set, code);
    }
    match source {
        TargetSource::Keys { recheck, .. } => {
            let Some((access, filter)) = access_of(&plan.table, source, ctx)? else {
                return Ok(targets);
            };
            if filter
                .as_deref()
                .is_some_and(|filter| plan::conditions::rejects_all(filter, &ctx.eval()))
            {
                return Ok(targets);
            }
            // A lock would also find a row that another part of a WITH, or a routine, has inserted.
            let has_called = ctx.calls_routines && ctx.txn.statement().pinned.is_some();
            let is_plain = ctx.unseen.is_none() && !has_called && targets.key_changes.is_none();
            if is_plain
                && filter.is_none()
                && let Some(key) = pinned_key(&access, code, &ctx.eval())?
            {
                return Ok(targets.only(key));
            }
            targets.question = Question::Condition(recheck.as_ref());
            let key_changes = targets.key_changes.as_ref();
            let mut scan = Scan::open(&access, filter, key_changes, code, ctx)?;
            scan.cursor.count_for(source);
            // An UPDATE may put index entries anywhere.
            let stays_behind = set.is_empty() || access.is_by_row_key() && !targets.may_move;
            // A statement at a recent snapshot must have read it all before it writes.
            if is_plain && stays_behind && !ctx.is_recent {
                targets.scan = Some(Box::new(scan));
                return Ok(targets);
            }
            targets.scan_on(&mut scan, usize::MAX).await?;
        }
        TargetSource::Rel { rel, plans, key_width, joined, target, has_xmin } => {
            let (key_width, joined, target, has_xmin) = (*key_width, *joined, *target, *has_xmin);
            targets.question = Question::Query { rel, key_width, joined, target, has_xmin };
            let looks_again = !ctx.txn.options().isolation.keeps_snapshot();
            targets.query(rel, plans, key_width, looks_again && target.is_none()).await?;
        }
        TargetSource::CurrentOf(_) => {
            let row = ctx.current_row.as_ref();
            let row = row.ok_or_else(|| SqlError::unsupported("WHERE CURRENT OF here"))?;
            let Some(key) = row.key() else { return Ok(targets) };
            // The cursor has locked it.
            targets.displacing.insert(key.clone());
            return Ok(targets.only(key));
        }
    }
    Ok(targets)
}

/// The rows with these keys, whatever has become of them since the snapshot.
pub(super) fn of_keys<'p>(
    plan: &WritePlan,
    keys: Vec<Key>,
    mode: LockMode,
    code: &Arc<TableCode>,
    ctx: &Arc<ExecContext>,
) -> Targets<'p> {
    Targets {
        found: keys.into_iter().map(|key| (key, Row::new())).collect::<Vec<_>>().into_iter(),
        scan: None,
        partners: HashMap::default(),
        question: Question::Condition(None),
        pinned: false,
        displacing: HashSet::default(),
        may_move: moves_rows(plan),
        moved_to: HashSet::default(),
        code: code.clone(),
        leaf: code.clone(),
        ctx: ctx.clone(),
        mode,
        key_changes: None,
        kept: Kept::new(),
    }
}

/// The access and the filter of a `Keys` source: the binder's, unless statistics may know better.
pub(crate) fn access_of<'p>(
    table: &Arc<TableDescriptor>,
    source: &'p TargetSource,
    ctx: &ExecContext,
) -> SqlResult<Option<(Cow<'p, Access>, Option<Cow<'p, Expr>>)>> {
    let TargetSource::Keys { access, filter, recheck, is_contested, label, plans } = source else {
        return Ok(None);
    };
    if !is_contested {
        return Ok(Some((Cow::Borrowed(access), filter.as_ref().map(Cow::Borrowed))));
    }
    let choice = rows::choose_target(
        optimize::Target { table, label, condition: recheck.as_ref(), plans },
        ctx,
    )?;
    Ok(Some((Cow::Owned(choice.access), choice.filter.map(Cow::Owned))))
}

/// Whether a column of the primary key may get a value.
fn moves_rows(plan: &WritePlan) -> bool {
    if plan.table.covers_others() {
        // The modifier keeps track of those rows.
        return false;
    }
    let is_of_key = |(at, _): &(usize, Expr)| plan.table.row_key_ordinals().contains(at);
    let assigns_key = match &plan.op {
        WriteOp::Update(update) => update.changes_key && update.set.iter().any(is_of_key),
        WriteOp::Merge(merge) => merge.actions.iter().any(
            |action| matches!(action, MergeAction::Update { set, .. } if set.iter().any(is_of_key)),
        ),
        WriteOp::Insert(_) | WriteOp::Delete(_) => return false,
    };
    assigns_key
        || plan.generated.iter().any(is_of_key)
        || triggers::may_replace_updates(&plan.table) && !plan.table.row_key_ordinals().is_empty()
}

/// The rows of the snapshot that an access finds and a condition lets pass.
struct Scan<'p> {
    cursor: Cursor,
    filter: Option<Cow<'p, Expr>>,
    /// The columns that are looked at.
    wanted: Vec<usize>,
}

impl<'p> Scan<'p> {
    fn open(
        access: &Access,
        filter: Option<Cow<'p, Expr>>,
        key_changes: Option<&KeyChanges<'_>>,
        code: &Arc<TableCode>,
        ctx: &ExecContext,
    ) -> SqlResult<Self> {
        let mut wanted = filter.as_deref().map(Expr::columns).unwrap_or_default();
        wanted.extend(key_changes.into_iter().flat_map(KeyChanges::columns));
        wanted.sort_unstable();
        wanted.dedup();
        let mut cursor = Cursor::open(access, code, ctx, ReadAt::Snapshot)?;
        cursor.push_down_part(filter.as_deref(), &wanted, ctx);
        Ok(Self { cursor, filter, wanted })
    }

    /// The keys of the next page, which may be none; `None` at the end.
    async fn next(
        &mut self,
        key_changes: &mut Option<KeyChanges<'_>>,
        code: &TableCode,
        ctx: &ExecContext,
    ) -> SqlResult<Option<Vec<Key>>> {
        let tried = key_changes.iter().flat_map(KeyChanges::columns);
        let needs = || Needs::of(self.filter.as_deref()).and_columns(tried);
        let Some(page) = self.cursor.next_for(ctx, &self.wanted, usize::MAX, needs).await? else {
            return Ok(None);
        };
        ctx.check_cancel()?;
        let (eval, mut keys) = (ctx.eval(), Vec::new());
        for row in page {
            let matches = match ctx.calls_routines {
                true => holds(self.filter.as_deref(), &row.row, ctx).await?,
                false => passes(self.filter.as_deref(), &row.row, &eval)?,
            };
            if !matches {
                continue;
            }
            if let Some(key_changes) = key_changes {
                key_changes.try_on(&row.key, &row.row, code, &eval);
            }
            match row.key_to_lock() {
                Ok(key) => keys.push(key),
                Err(error) => return Err(Box::pin(refused(ctx, &code.table, true, error)).await),
            }
        }
        Ok(Some(keys))
    }
}

impl Targets<'_> {
    /// The table that stores the rows of the last chunk.
    pub fn leaf(&self) -> &Arc<TableCode> {
        &self.leaf
    }

    /// The key of the row that a query has answered.
    fn key_of(&self, answer: &[Datum], key_width: usize) -> SqlResult<Key> {
        match self.code.table.covers_others() {
            true => Ok(locate(&self.code.table, answer, &self.ctx)?.1),
            false => row_key(&self.code, &answer[..key_width]),
        }
    }

    fn decode(&self, value: &[u8]) -> SqlResult<Row> {
        Ok(routing::convert(self.leaf.decode_all(value)?, &self.leaf, &self.code))
    }

    /// The row that the statement names.
    fn only(mut self, key: Key) -> Self {
        (self.found, self.pinned) = (vec![(key, Row::new())].into_iter(), true);
        self
    }

    /// Finds `rows` more, or what there is; whether `scan` may have others.
    async fn scan_on(&mut self, scan: &mut Scan<'_>, rows: usize) -> SqlResult<bool> {
        self.kept.give_back();
        let mut found = Vec::new();
        while found.len() < rows
            && let Some(keys) = scan.next(&mut self.key_changes, &self.code, &self.ctx).await?
        {
            for key in keys {
                self.kept.bytes(size_of::<(Key, Row)>() + key.len())?;
                if self.ctx.is_displaced(&key) {
                    self.displacing.insert(key.clone());
                }
                found.push((key, Row::new()));
            }
        }
        self.found = found.into_iter();
        Ok(self.found.len() >= rows)
    }

    /// Finds what `rel` answers. `keeps_partners`: also what it answers for a row after the first time.
    async fn query(
        &mut self,
        rel: &Rel,
        plans: &Plans,
        key_width: usize,
        keeps_partners: bool,
    ) -> SqlResult<()> {
        // The whole row is asked for, too, where a key may stand for two, and to try SET on it.
        let displaced = self.ctx.displaced_in(&self.code.row_keys.span(), ReadAt::Snapshot);
        let is_wider = displaced.is_some() || self.key_changes.is_some();
        let wider = is_wider.then(|| rel.with_target_row(self.code.width()));
        let node = match &wider {
            // A copy of `plans` has none, but knows the hints.
            Some(wider) => rows::plan(wider, &plans.clone(), &self.ctx)?,
            None => rows::plan(rel, plans, &self.ctx)?,
        };
        let mut stream = rows::stream(&node, &self.ctx).await?;
        let (mut found, mut seen, mut old) = (Vec::new(), HashSet::default(), HashSet::default());
        while let Some(rows) = stream.next(CHUNK_ROWS).await? {
            for mut row in rows {
                let key = self.key_of(&row, key_width)?;
                let whole = row.split_off(rel.width());
                let is_own = key.table() == Some(self.code.table.id);
                if wider.is_some() && is_own && self.ctx.is_displaced(&key) {
                    match self.ctx.is_displaced_row(&self.code, &key, &whole)? {
                        true => old.insert(key.clone()),
                        false => self.displacing.insert(key.clone()),
                    };
                }
                if let Some(key_changes) =
                    self.key_changes.as_mut().filter(|_| !seen.contains(&key))
                {
                    let joined = [&whole[..], &row[key_width..]].concat();
                    key_changes.try_on(&key, &joined, &self.code, &self.ctx.eval());
                }
                let bytes = 2 * size_of::<Key>() + key.len() + row_bytes(&row);
                match seen.insert(key.clone()) {
                    true => found.push((key, row)),
                    false if keeps_partners => self.partners.entry(key).or_default().push(row),
                    false => continue,
                }
                self.kept.bytes(bytes)?;
            }
        }
        self.displacing.retain(|key| !old.contains(key));
        if self.code.table.covers_others() && found.len() > CHUNK_ROWS {
            // A chunk ends where the partition changes.
            found.sort_by_key(|(key, _)| key.table());
        }
        self.found = found.into_iter();
        Ok(())
    }

    /// Locks a key before anybody has looked for its row. Empty: the snapshot has none.
    async fn lock_pinned(&self, keys: &[Key], mode: LockMode) -> KvResult<Vec<LockedValue>> {
        let ctx = &self.ctx;
        let mut locking = ctx.txn.lock(keys, mode, ctx.wait());
        let mut locked = tokio::select! {
            biased;
            locked = &mut locking => Some(locked),
            // Its clock begins, and costs, only if the lock is waited for.
            () = async { tokio::time::sleep(LOOK_AFTER).await } => None,
        };
        let was_there = |locked: &LockedValue| match locked {
            LockedValue::Locked { value: Some(_), there_since, .. } => *there_since <= ctx.snapshot,
            LockedValue::Locked { value: None, .. } | LockedValue::Skipped => false,
        };
        let in_doubt = match &locked {
            Some(Ok(locked)) => !locked.iter().all(was_there),
            Some(Err(error)) => is_about_others(error),
            // Somebody has the key: to insert its row, perhaps.
            None => true,
        };
        let shows_row = !in_doubt || {
            let mut looking = ctx.txn.get(&keys[0], ReadAt::Snapshot);
            // Both go on: a split waits for requests under way, and those after it for the split.
            let row = match &locked {
                Some(_) => looking.await,
                None => tokio::select! {
                    biased;
                    done = &mut locking => {
                        locked = Some(done);
                        looking.await
                    }
                    row = &mut looking => row,
                },
            };
            if let Err(error @ KvError::Behind(_)) = row {
                // The statement begins again, and must find the key as it was.
                drop(locking);
                return ctx.txn.unlock(keys, Unlock::LastRequest).await.and(Err(error));
            }
            row?.is_some()
        };
        if shows_row {
            return match locked {
                Some(locked) => locked,
                None => locking.await,
            };
        }
        drop(locking);
        ctx.txn.unlock(keys, Unlock::LastRequest).await?;
        Ok(Vec::new())
    }

    /// The next rows, locked; `kept` counts them. `None`: there are no more.
    pub async fn next(
        &mut self,
        modifier: &Modifier<'_>,
        kept: &Kept,
    ) -> SqlResult<Option<Vec<Target>>> {
        if self.found.len() == 0
            && let Some(mut scan) = self.scan.take()
            && Box::pin(self.scan_on(&mut scan, CHUNK_ROWS)).await?
        {
            self.scan = Some(scan);
        }
        let ctx = &self.ctx;
        ctx.check_cancel()?;
        let mode_of = |key| self.key_changes.as_ref().map_or(self.mode, |known| known.mode(key));
        let mut modes = self.found.as_slice().iter().take(CHUNK_ROWS).map(|(key, _)| mode_of(key));
        let Some(mode) = modes.next() else { return Ok(None) };
        let mut rows = 1 + modes.take_while(|next| *next == mode).count();
        if self.code.table.covers_others() {
            let found = &self.found.as_slice()[..rows];
            self.leaf = routing::leaf_at(ctx, &found[0].0)?;
            rows =
                found.iter().take_while(|(key, _)| key.table() == Some(self.leaf.table.id)).count();
        }
        let chunk: Vec<(Key, Row)> = self.found.by_ref().take(rows).collect();
        let keys: Vec<Key> = chunk.iter().map(|(key, _)| key.clone()).collect();
        let may_be_old = |key: &&Key| !self.displacing.contains(*key);
        let allowed = ctx.refuse_displaced(keys.iter().filter(may_be_old));
        let locked = match allowed {
            Ok(()) if self.pinned => self.lock_pinned(&keys, mode).await,
            Ok(()) => ctx.txn.lock(&keys, mode, ctx.wait()).await,
            Err(error) => Err(error),
        };
        let mut locked = match locked {
            Ok(locked) => locked,
            Err(error) => return Err(Box::pin(refused(ctx, &self.code.table, true, error)).await),
        };
        if self.pinned {
            let is_found =
                matches!(locked.first(), Some(LockedValue::Locked { value: Some(_), .. }));
            self.code.key_usage.count_lookup(is_found);
        }
        let_go(ctx, &self.leaf.table, &keys, &mut locked).await?;
        let (mut changed, mut passed_over) = (Vec::new(), Vec::new());
        let mut targets = Vec::with_capacity(chunk.len());
        for ((key, mut row), locked) in chunk.into_iter().zip(locked) {
            // A row that another part of the statement has changed is left alone.
            if ctx.unseen.as_ref().is_some_and(|unseen| unseen.wrote(&key))
                || self.moved_to.contains(&key)
                || modifier.has_moved_to(&key)
            {
                continue;
            }
            let (value, committed_at) = match locked {
                LockedValue::Locked { value: Some(value), committed_at, .. } => {
                    (value, committed_at)
                }
                LockedValue::Locked { value: None, .. } => {
                    modifier.writer(&self.leaf).refuse_stale(&key, "updated")?;
                    continue;
                }
                LockedValue::Skipped => return Err(lock_refused()),
            };
            let (mut old, lineage) = (self.decode(&value)?, Lineage::of(&value)?);
            let (externals, has_changed) = (externals_of(&value)?, committed_at > ctx.snapshot);
            let needs = || match self.question {
                _ if self.pinned && modifier.has_policies(|policies| &policies.current_row) => {
                    Needs::all()
                }
                Question::Query { .. } if has_changed => Needs::all(),
                Question::Condition(condition) if has_changed => Needs::of(condition),
                _ => Needs::default(),
            };
            ctx.locked_values().fetch_row(&mut old, needs).await?;
            kept.bytes(row_bytes(&old))?;
            if self.pinned
                && modifier.violated_policy(|policies| &policies.current_row, &old).await?.is_some()
            {
                continue;
            }
            let extra = match self.question {
                Question::Query { key_width, has_xmin, .. } if has_changed => {
                    if has_xmin {
                        let xmin = self.leaf.view(&value)?.xmin()?;
                        renew_xmin(&mut row[self.xmin_at(key_width)..], xmin)?;
                    }
                    changed.push(Target { key, old, lineage, externals, extra: row, has_changed });
                    continue;
                }
                Question::Condition(condition)
                    if has_changed && !passes(condition, &old, &ctx.eval())? =>
                {
                    passed_over.push(key);
                    continue;
                }
                Question::Query { key_width, .. } => row.split_off(key_width),
                Question::Condition(_) => row,
            };
            targets.push(Target { key, old, lineage, externals, extra, has_changed });
        }
        if !changed.is_empty() {
            passed_over.extend(changed.iter().map(|target| target.key.clone()));
            let again = self.ask_again(changed).await?;
            let still: HashSet<&Key> = again.iter().map(|target| &target.key).collect();
            passed_over.retain(move |key| !still.contains(key));
            targets.extend(again);
            let places: HashMap<&Key, usize> = keys.iter().zip(0..).collect();
            targets.sort_by_key(|target| places.get(&target.key).copied());
        }
        if !passed_over.is_empty() {
            // They stay locked, as in PostgreSQL, but who finds a duplicate in one has nothing to wait for.
            ctx.txn.unlock(&passed_over, Unlock::WriteAccess).await?;
        }
        Ok(Some(targets))
    }

    /// `new` is what has become of the last chunk's rows: none is changed once more, under whatever key.
    ///
    /// # Errors
    /// 53200.
    pub fn note_changed(&mut self, new: &[Stored]) -> SqlResult<()> {
        if !self.may_move || self.found.len() == 0 {
            return Ok(());
        }
        for Stored { row, .. } in new {
            let key = self.code.row_keys.of_row(row)?;
            self.kept.bytes(2 * size_of::<Key>() + key.len())?;
            self.moved_to.insert(key);
        }
        Ok(())
    }

    /// Those of the rows that the query still finds, beside rows of other tables that it found them beside before.
    /// The `extra` of the `changed` is all that it answered before.
    async fn ask_again(&self, changed: Vec<Target>) -> SqlResult<Vec<Target>> {
        let Question::Query { rel, key_width, joined, target, has_xmin } = self.question else {
            return Ok(Vec::new());
        };
        let is_hidden = self.leaf.row_keys.is_hidden();
        // A row as FROM joins it: with the hidden row id that it has kept, and those beside it.
        let whole = |(row, xmin): &Version, answered: &Row| -> Row {
            let key = key_width - usize::from(is_hidden || self.code.table.covers_others());
            let width = self.code.width();
            let mut whole: Row = row[..width].iter().chain(&answered[key..]).cloned().collect();
            if let Some(xmin) = xmin {
                whole[width + self.xmin_at(key_width) - key..][..2].fill(xmin.clone());
            }
            whole
        };
        let keys: Vec<Key> = changed.iter().map(|target| target.key.clone()).collect();
        let seen = self.ctx.txn.multi_get(&keys, ReadAt::Snapshot).await?;
        let mut versions: HashMap<Key, (Version, Version, (Lineage, Externals))> =
            HashMap::with_capacity_and_hasher(changed.len(), Default::default());
        let mut answers = Vec::with_capacity(changed.len());
        for (Target { key, old: newest, lineage, externals, extra: answer, .. }, seen) in
            changed.into_iter().zip(seen)
        {
            if let Some(seen) = seen {
                let mut row = self.decode(&seen)?;
                self.ctx.values_at(ReadAt::Snapshot).fetch_row(&mut row, Needs::all).await?;
                let old = (row, if has_xmin { Some(self.leaf.view(&seen)?.xmin()?) } else { None });
                let newest = (newest, has_xmin.then(|| answer[self.xmin_at(key_width)].clone()));
                versions.insert(key.clone(), (old, newest, (lineage, externals)));
                let others = self.partners.get(&key).cloned().unwrap_or_default();
                answers.extend([answer].into_iter().chain(others).map(|row| (key.clone(), row)));
            }
        }
        if let Some(target) = target {
            let old = answers.iter().map(|(key, answer)| whole(&versions[key].0, answer));
            answers =
                self.ask(&rel.over_rows(&SourceRows::from([(target, old.collect())]))).await?;
        }
        let key_columns = match is_hidden || self.code.table.has_children() {
            true => vec![self.code.table.columns.len()],
            false => {
                let in_root = self.leaf.table.ordinals_in(&self.code.table);
                self.leaf.table.row_key_ordinals().into_iter().map(|at| in_root[at]).collect()
            }
        };
        let mut targets = Vec::with_capacity(versions.len());
        let rounds = match rel.keeps_partners(joined) {
            true => in_rounds(answers),
            false => vec![answers],
        };
        for answers in rounds {
            let joined_rows = |(key, answer): &(Key, Row)| {
                let (old, new, _) = versions.get(key)?;
                Some((whole(old, answer), whole(new, answer)))
            };
            let (old, new): (Vec<Row>, Vec<Row>) = answers.iter().filter_map(joined_rows).unzip();
            if old.is_empty() {
                continue;
            }
            let [old, new] = [old, new].map(|rows| SourceRows::from([(joined, rows)]));
            let found = self.ask(&rel.over_changed_rows(&old, &new, &key_columns)).await?;
            for (key, mut answer) in found {
                // Beside several it is changed once.
                if let Some((_, (newest, _), (lineage, externals))) = versions.remove(&key) {
                    let extra = answer.split_off(key_width);
                    targets.push(Target {
                        key,
                        old: newest,
                        lineage,
                        externals,
                        extra,
                        has_changed: true,
                    });
                }
            }
        }
        Ok(targets)
    }

    /// The position of `xmin` in the rows that the query answers.
    fn xmin_at(&self, key_width: usize) -> usize {
        key_width + usize::from(self.code.table.covers_others())
    }

    /// What a query like the one that found the rows answers, by their keys.
    async fn ask(&self, rel: &Rel) -> SqlResult<Vec<(Key, Row)>> {
        let Question::Query { key_width, .. } = self.question else { return Ok(Vec::new()) };
        let found = rows::collect(rel, &QueryContext::new(self.ctx.clone())).await?;
        found.into_iter().map(|row| Ok((self.key_of(&row, key_width)?, row))).collect()
    }
}

/// A version of a row, with its `xmin` if the query reads that.
type Version = (Row, Option<Datum>);

/// Puts a changed row's `xmin` into its one or two places at the start of `row`.
///
/// # Errors
/// 40001 if the row's `ctid` would not show the change.
pub(super) fn renew_xmin(row: &mut [Datum], xmin: Datum) -> SqlResult<()> {
    if let (Datum::Oid(old), Datum::Oid(new)) = (&row[0], &xmin)
        && old != new
        && datum::tid::version(*old) == datum::tid::version(*new)
    {
        let message = "could not serialize access due to concurrent update";
        let mut error = SqlError::new(sql_error::sqlstate::SERIALIZATION_FAILURE, message);
        error.retryable = true;
        return Err(error);
    }
    row.iter_mut().take(2).for_each(|place| *place = xmin.clone());
    Ok(())
}

/// Parts in which each key comes once, since one row beside several is several to a join.
fn in_rounds(answers: Vec<(Key, Row)>) -> Vec<Vec<(Key, Row)>> {
    let mut seen: HashMap<Key, usize> = HashMap::default();
    let mut rounds: Vec<Vec<(Key, Row)>> = Vec::new();
    for (key, answer) in answers {
        let round = seen.entry(key.clone()).or_default();
        if *round == rounds.len() {
            rounds.push(Vec::new());
        }
        rounds[*round].push((key, answer));
        *round += 1;
    }
    rounds
}

/// Whether a lock was refused because of what others do with the key.
fn is_about_others(error: &KvError) -> bool {
    matches!(
        error,
        KvError::Conflict { .. } | KvError::Deadlock { .. } | KvError::LockTimeout { .. }
    )
}
