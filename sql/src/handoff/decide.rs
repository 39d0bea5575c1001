//! Decides what becomes of one row of a provisional write, given the row that its table has.
//!
//! A row is as its writer saw it if it has the same values, and its version is of the writer's snapshot, was merged from a
//! hint that the writer knew, or is the copy that a rewrite has made. Any other version with the same values is a later write.
//! So is a recorded deletion of a row that has come and gone where the writer saw none.

use super::Mark;
use super::locks::{Ahead, Locked};
use super::mapping::Target;
use super::marks::{LastChange, LockedRow, Marks};
use super::record::{ConflictRecord, RECORDED_BYTES_MAX, Sides};
use super::rows::{RowChange, copy_columns, fill_defaults, same};
use catalog::conflict::{Conflict, Strategy, Verdict};
use catalog::policy::PolicyDescriptor;
use catalog::{Catalog, Resolution};
use core_domain::token::Dot;
use core_domain::{Hint, HintChange, Key, Timeline, Timestamp};
use executor::execution::ExecContext;
use executor::large_values::has_externals;
use executor::table_code::TableCode;
use expr::Needs;
use sql_base::Row;
use sql_base::memory::row_bytes;
use sql_error::SqlResult;
use std::sync::Arc;

/// A row of a hint, with the present key and columns of its table.
pub(super) struct Change {
    pub code: Arc<TableCode>,
    pub key: Key,
    /// As the writer saw it, and as it wrote it.
    before: Option<Row>,
    ours: Option<Row>,
    sides: Sides,
    /// The writer's snapshot.
    seen_at: Option<Timestamp>,
    /// The ordinals of the columns that the writer did not know, and of those that `ours` has no value for.
    unknown: Vec<usize>,
    unset: Vec<usize>,
    rewritten_at: Option<Timestamp>,
}

/// A change beside what its table has.
pub(super) struct Meeting {
    pub change: Change,
    /// As [`RowChange::locked`].
    pub locked: Option<Locked>,
    theirs: Option<Row>,
    /// The writer of `theirs`, if that was provisional, and its time.
    mark: Option<Mark>,
    theirs_ms: u64,
    /// Why it is not known which side is the later one.
    undated: Option<&'static str>,
    /// The commit that has deleted the row, if the table has a record of it. Zero for this transaction.
    deleted_at: Option<Timestamp>,
    is_conflict: bool,
    /// The row was last written by the merge of a hint that the writer knew.
    is_known: bool,
}

pub(super) struct Decision {
    pub row: RowChange,
    pub record: ConflictRecord,
    pub sides: Sides,
    pub is_conflict: bool,
    /// An earlier merge has met the same change of the other side, and no value is lost.
    pub is_repeated: bool,
    /// The table's policies may hide its row from the writer, so the write must not touch it.
    pub is_hidden: bool,
}

impl Change {
    /// # Errors
    /// The row cannot be converted, or is damaged.
    pub fn new(target: &Target, change: &HintChange, ctx: &ExecContext) -> SqlResult<Self> {
        let seen = change.seen.as_ref().and_then(|seen| seen.value.as_ref());
        let (before, ours) =
            (target.decode(seen, ctx)?, target.decode(change.value.as_ref(), ctx)?);
        let (code, rewritten_at) = (target.code.clone(), target.rewritten_at());
        let key = target.key(&change.key, ours.as_ref().or(before.as_ref()))?;
        let unknown = [target.unknown(), target.absent(change.value.as_ref())?].concat();
        let [stored_before, stored_ours] = if rewritten_at.is_some() {
            let encode = |row: &Option<Row>| row.as_ref().map(|row| code.encoder.encode(row));
            [&before, &ours].map(encode)
        } else {
            [seen.cloned(), change.value.clone()]
        };
        let sides = Sides { before: stored_before, ours: stored_ours, theirs: None };
        let (seen_at, unset) = (change.seen.as_ref().map(|seen| seen.at), target.unset());
        Ok(Self { code, key, before, ours, sides, seen_at, unknown, unset, rewritten_at })
    }

    /// Locks the row and its mark.
    pub async fn meet(
        mut self,
        ctx: &ExecContext,
        hint: &Hint,
        ahead: &mut Ahead,
        marks: &mut Marks,
        timeline: &Timeline,
    ) -> SqlResult<Meeting> {
        let (stored, committed_at) = ahead.take(&*ctx.txn, &self.key).await?;
        let mut theirs = stored.as_ref().map(|value| self.code.decode_all(value)).transpose()?;
        let locked = Some((stored.clone(), committed_at));
        self.sides.theirs = stored;
        if let Some(row) = theirs.as_mut().filter(|row| has_externals(row)) {
            ctx.locked_values().fetch_row(row, Needs::all).await?;
            // A larger row is recorded with its pointers.
            if row_bytes(row) <= RECORDED_BYTES_MAX {
                self.sides.theirs = Some(self.code.encoder.encode(row));
            }
        }
        if let Some(theirs) = &theirs {
            self.keep_unknown_columns(theirs);
        }
        let has_same_values = same(&self.code, theirs.as_ref(), self.before.as_ref());
        let row = LockedRow {
            table: &self.code.table,
            key: &self.key,
            exists: theirs.is_some(),
            committed_at,
            is_as_seen: has_same_values && self.seen_at.is_none_or(|at| committed_at <= at),
        };
        let LastChange { at: changed_at, mark, is_recorded_deletion } =
            marks.last_change(ctx, ahead, &row).await?;
        let is_uncommitted = marks.written.contains_key(&self.key);
        let is_known =
            mark.as_ref().is_some_and(|mark| mark.dots.iter().any(|dot| knew(hint, *dot)));
        let copied_at = self.rewritten_at.filter(|at| changed_at <= *at);
        let is_newer = !is_known
            && self.seen_at.is_some_and(|seen_at| {
                is_uncommitted || (changed_at > seen_at && copied_at.is_none())
            });
        // Without a record, a row that has come and gone would count only until garbage collection.
        let is_conflict =
            !has_same_values || (is_newer && (theirs.is_some() || is_recorded_deletion));
        let ms_of = |at| timeline.time_of(at).max(0).cast_unsigned() / 1000;
        // What was merged was written earlier than it was committed. Of a copy, only the latest possible time is known.
        let theirs_ms = match &mark {
            Some(mark) => mark.written_ms,
            None => ms_of(copied_at.filter(|_| theirs.is_some()).unwrap_or(changed_at)),
        };
        let undated = if theirs.is_none() && mark.is_none() && changed_at == Timestamp::ZERO {
            Some("there is no such row, and since when is not known")
        } else if self.rewritten_at.map(ms_of) == Some(theirs_ms) && hint.written_ms < theirs_ms {
            Some("the table was rewritten, and when the row changed is not known")
        } else {
            None
        };
        let deleted_at = if is_uncommitted { Timestamp::ZERO } else { changed_at };
        let deleted_at = is_recorded_deletion.then_some(deleted_at);
        Ok(Meeting {
            change: self,
            locked,
            theirs,
            mark,
            theirs_ms,
            undated,
            deleted_at,
            is_conflict,
            is_known,
        })
    }

    /// An update or a deletion has not changed the columns that its writer did not know.
    fn keep_unknown_columns(&mut self, theirs: &Row) {
        if self.before.is_none() || self.unknown.is_empty() {
            return;
        }
        for row in [&mut self.before, &mut self.ours].into_iter().flatten() {
            copy_columns(theirs, row, &self.unknown);
        }
        self.unset.clear();
        self.renew_sides();
    }

    pub fn lacks_defaults(&self) -> bool {
        self.ours.is_some() && !self.unset.is_empty()
    }

    /// May call routines.
    pub fn fill_defaults(&mut self, ctx: &Arc<ExecContext>) -> SqlResult<()> {
        if let Some(ours) = self.ours.as_mut().filter(|_| !self.unset.is_empty()) {
            fill_defaults(ctx, &self.code, ours, &self.unset)?;
            self.renew_sides();
        }
        Ok(())
    }

    /// A side that has grown too large for its record stays as it was written.
    fn renew_sides(&mut self) {
        let sides = [(&self.before, &mut self.sides.before), (&self.ours, &mut self.sides.ours)];
        for (row, side) in sides {
            let encoded = row.as_ref().map(|row| self.code.encoder.encode(row));
            if let Some(encoded) = encoded.filter(|own| own.len() <= RECORDED_BYTES_MAX) {
                *side = Some(encoded);
            }
        }
    }
}

impl Meeting {
    pub fn decide(self, hint: &Hint, catalog: &Catalog) -> SqlResult<Decision> {
        let Self {
            change,
            locked,
            theirs,
            mark,
            theirs_ms,
            undated,
            deleted_at,
            is_conflict,
            is_known,
        } = self;
        let Change { code, key, before, ours, sides, .. } = change;
        let resolution = Resolution::in_force(&code.table, catalog)?;
        let strategy = resolution.as_ref().map(|known| known.strategy);
        let conflict = Conflict {
            before: before.as_deref(),
            ours: ours.as_deref(),
            theirs: theirs.as_deref(),
            ours_is_later: hint.written_ms >= theirs_ms,
            merges: resolution.as_ref().map_or(&[], |known| &known.merges),
        };
        let resolved = match (is_conflict, strategy) {
            (false, _) => Ok(Verdict::Ours),
            // It takes no provisional writes any more.
            (true, None) => Ok(Verdict::Theirs),
            (true, Some(strategy)) => {
                strategy.resolve(&conflict).and_then(|verdict| verdict.fit(&code.table))
            }
        };
        let is_agreed = same(&code, ours.as_ref(), theirs.as_ref());
        let undecided = undated.filter(|_| {
            is_conflict && !is_agreed && strategy.is_some_and(|own| own.goes_by_time(&conflict))
        });
        let by_hint = |written_ms| Some(Mark { written_ms, dots: vec![hint.dot] });
        let (winner, by, outcome, reason) = match (undecided, resolved) {
            (Some(reason), _) => (theirs.clone(), None, "theirs", Some(reason.to_owned())),
            (None, Ok(Verdict::Ours)) => (ours.clone(), by_hint(hint.written_ms), "ours", None),
            (None, Ok(Verdict::Theirs)) => (theirs.clone(), None, "theirs", None),
            (None, Ok(Verdict::Merged(row))) => {
                (Some(row), by_hint(hint.written_ms.max(theirs_ms)), "merged", None)
            }
            (None, Err(error)) => (theirs.clone(), None, "refused", Some(error.message.clone())),
        };
        let keeps_theirs = same(&code, winner.as_ref(), theirs.as_ref());
        // An insert that loses is refused too: the writer's other rows may refer to its key.
        let is_hidden = is_conflict
            && (before.is_some() || theirs.is_some())
            && (before.is_none() || !keeps_theirs)
            && differs_for_policies(&code, before.as_ref(), theirs.as_ref(), catalog);
        let names = (strategy.map_or("none", Strategy::name), outcome);
        let rows = [before.as_ref(), ours.as_ref(), theirs.as_ref()];
        let mut record = ConflictRecord::new(&code, hint, &key, rows, names, reason);
        let is_left_open = strategy.is_none_or(Strategy::leaves_open);
        record.is_open =
            (is_left_open && !is_agreed) || undecided.is_some() || outcome == "refused";
        let is_repeated = is_known
            && outcome == "merged"
            && before.is_some()
            && !record.is_open
            && strategy.is_some_and(|own| !own.goes_by_time(&conflict));
        // Each of the writers of the same row knows what is there, and goes on from it.
        let is_shared = is_conflict && is_agreed && keeps_theirs;
        let by = if is_shared {
            let mut dots = mark.map(|mark| mark.dots).unwrap_or_default();
            dots.push(hint.dot);
            // Of two deletions, the one that was merged first counts.
            let by = by.filter(|_| winner.is_some());
            Some(Mark { written_ms: by.map_or(theirs_ms, |by| by.written_ms), dots })
        } else {
            by
        };
        let is_renewed = is_shared || by.as_ref().is_some_and(|by| by.written_ms > theirs_ms);
        let deleted_at = deleted_at.filter(|_| is_shared);
        let row = RowChange {
            code,
            key,
            old: theirs,
            new: winner,
            locked,
            mark: by,
            is_renewed,
            deleted_at,
        };
        Ok(Decision { row, record, sides, is_conflict, is_repeated, is_hidden })
    }
}

/// Whether row-level security may treat `theirs` in another way than `before`, which the writer was allowed to change. The
/// merge cannot evaluate the policies, because it has neither the writer's role nor its settings.
fn differs_for_policies(
    code: &TableCode,
    before: Option<&Row>,
    theirs: Option<&Row>,
    catalog: &Catalog,
) -> bool {
    let tables = std::iter::once(&code.table).chain(catalog.ancestors(code.table.oid));
    tables.filter(|table| table.row_security.enabled).any(|table| {
        let Some((before, theirs)) = before.zip(theirs) else { return true };
        let policies = table.row_security.policies.iter();
        if policies.clone().any(may_read_whole_row) {
            return !same(code, Some(before), Some(theirs));
        }
        let read = policies.flat_map(PolicyDescriptor::dependencies);
        let read = read.filter(|own| own.relation == table.oid);
        let columns: Vec<_> = read.flat_map(|own| &own.columns).collect();
        // A converted row has taken its generated values from `theirs`.
        let inputs = columns.iter().filter_map(|id| table.column(**id)?.generated.as_ref());
        columns
            .iter()
            .copied()
            .chain(inputs.flat_map(|generated| &generated.uses))
            .filter_map(|id| code.table.ordinal(table.column_in(*id, &code.table)))
            .any(|at| !expr::is_identical(&before[at], &theirs[at]))
    })
}

/// The dependencies of such a policy lack the columns that were added after it. Stored SQL writes a whole row as `t.*`. A
/// literal with those characters only makes the merge stricter.
fn may_read_whole_row(policy: &PolicyDescriptor) -> bool {
    policy.using.iter().chain(&policy.with_check).any(|own| own.sql.as_str().contains(".*"))
}

/// Whether the writer of `hint` saw what was written by `dot`, which was not in its table by then.
fn knew(hint: &Hint, dot: Dot) -> bool {
    hint.after.iter().any(|last| {
        (last.node, last.incarnation) == (dot.node, dot.incarnation) && last.counter >= dot.counter
    })
}
