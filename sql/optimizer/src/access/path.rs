//! The ways to a table's rows that its conditions and the wanted order open. Nothing here knows costs.
//!
//! `[#0 = $1, #2 > 5]` on a table with the primary key (#0) has the path `PkGet { key: [$1] }`, which guarantees the
//! first conjunct. Columns are numbered as in `terms`.

use super::expressions::replace_indexed;
use super::terms::{FOREIGN, Term, is_ordered_by, terms};
use catalog::table::ROWS_INDEX;
use catalog::{IndexDescriptor, IndexState, RowKey, TableDescriptor};
use datum::Datum;
use expr::Expr;
use plan::access::entries::EntryColumns;
use plan::keys::encode_alike;
use plan::{Access, KeyBound, KeyPart, KeyRange, SortKey, implies};
use std::sync::Arc;

/// Lists on several columns multiply; further columns are left to the filter beyond this many combinations.
const COMBINATIONS_MAX: usize = 10_000;

pub(crate) struct Path {
    pub access: Access,
    /// The conjuncts that narrow it.
    pub used: Vec<usize>,
    /// Those that need no test on its rows.
    pub guaranteed: Vec<usize>,
    /// Further conjuncts that are tested on its entries, before their rows are fetched.
    pub on_entries: Vec<usize>,
    /// So many of the wanted sort keys are in order.
    pub sorted: usize,
    /// No two rows agree in those keys, unless the transaction has reused a unique value.
    pub is_total_order: bool,
    /// The predicate, if the index is partial.
    pub predicate: Option<Expr>,
}

pub(crate) struct Request<'a> {
    pub table: &'a TableDescriptor,
    /// All must hold.
    pub conjuncts: &'a [Expr],
    pub order: &'a [SortKey],
    /// The ordinals that are read besides those of the conjuncts. `None`: the rows themselves are needed.
    pub columns: Option<&'a [usize]>,
    /// The predicate of a partial index; `None` if it is not known, and the index cannot be used.
    pub predicate_of: &'a dyn Fn(&IndexDescriptor) -> Option<Expr>,
    /// The same for the expressions of an index.
    pub expressions_of: &'a dyn Fn(&IndexDescriptor) -> Option<Vec<Expr>>,
}

impl Path {
    pub fn full_scan() -> Self {
        Self::new(Access::full_scan())
    }

    pub fn new(access: Access) -> Self {
        let (used, guaranteed, on_entries) = Default::default();
        Self {
            access,
            used,
            guaranteed,
            on_entries,
            sorted: 0,
            is_total_order: false,
            predicate: None,
        }
    }

    /// Whether it is a skip scan.
    pub fn skips(&self) -> bool {
        matches!(&self.access, Access::Index { range, .. } if matches!(range.prefix[..], [KeyPart::Skip(_), ..]))
    }

    /// As one branch of a union.
    pub fn into_range(self) -> Option<KeyRange> {
        match self.access {
            Access::PkGet { key } => {
                let prefix = key.into_iter().map(KeyPart::Equal).collect();
                Some(KeyRange { prefix, is_unique: true, ..KeyRange::all(ROWS_INDEX) })
            }
            Access::Index { range, .. } => {
                Some(KeyRange { reverse: false, merges_shards: false, ..range })
            }
            Access::Values(_) | Access::Union(_) | Access::Inverted(_) | Access::Nearest(_) => None,
        }
    }
}

impl Request<'_> {
    /// One path by the rows' own key, which may be a full scan, then one for each ordered index that helps.
    pub fn paths(&self) -> Vec<Path> {
        let mut paths = vec![match self.table.row_key() {
            RowKey::PrimaryKey(index) => self.through(index, None),
            RowKey::Hidden => self.by_row_id(),
        }];
        let ordered = self.table.secondary_indexes().filter(|index| index.is_ordered());
        let mut bare = None;
        for index in ordered.filter(|i| i.state == IndexState::Public) {
            let predicate = match index.predicate {
                None => None,
                Some(_) => match (self.predicate_of)(index) {
                    Some(predicate) if implies(self.conjuncts, &predicate) => Some(predicate),
                    Some(_) | None => continue,
                },
            };
            let Some(path) = self.through_secondary(index, predicate, &mut bare) else { continue };
            if !path.used.is_empty() || path.sorted > 0 || path.predicate.is_some() {
                paths.push(path);
            }
        }
        paths
    }

    /// How many of the wanted sort keys are in order if rows come in the order of their keys.
    pub fn sorted_by_row_key(&self) -> usize {
        let RowKey::PrimaryKey(index) = self.table.row_key() else { return 0 };
        let (mut range, mut path) = (KeyRange::all(ROWS_INDEX), Path::full_scan());
        self.follow_order(index, &mut range, &mut path);
        if range.reverse || range.merges_shards { 0 } else { path.sorted }
    }

    /// Only conditions on `ctid` name a hidden row id.
    fn by_row_id(&self) -> Path {
        let found = terms(self.table, self.table.columns.len(), &[], &[], self.conjuncts);
        let Some(Term { value, conjunct, .. }) = found.part else { return Path::full_scan() };
        let is_unique = !matches!(value, KeyPart::IsNull);
        let range = KeyRange { prefix: vec![value], is_unique, ..KeyRange::all(ROWS_INDEX) };
        Path { used: vec![conjunct], ..Path::new(Access::Index { range, covering: false }) }
    }

    /// `bare`: a copy of the table that the calls share. Widening copies it, so it holds one secondary index at a time.
    fn through_secondary(
        &self,
        index: &IndexDescriptor,
        predicate: Option<Expr>,
        bare: &mut Option<TableDescriptor>,
    ) -> Option<Path> {
        if index.expressions.is_empty() {
            return Some(self.through(index, predicate));
        }
        let (indexed, first) = ((self.expressions_of)(index)?, self.table.first_expression());
        let (mut conjuncts, mut order) = (self.conjuncts.to_vec(), self.order.to_vec());
        for expr in conjuncts.iter_mut().chain(order.iter_mut().map(|key| &mut key.expr)) {
            replace_indexed(expr, &indexed, first);
        }
        let bare = bare.get_or_insert_with(|| self.table.clone());
        bare.indexes.retain(|own| own.id == ROWS_INDEX);
        bare.indexes.push(index.clone());
        let table = bare.with_keys_of(index);
        // Entries are never tested and never stand in for rows, since what is read of them is not rewritten.
        let widened =
            Request { table: &table, conjuncts: &conjuncts, order: &order, columns: None, ..*self };
        Some(Path {
            on_entries: Vec::new(),
            ..widened.through(table.index_by_id(index.id)?, predicate)
        })
    }

    /// A skip scan, if conditions narrow the second column of `index` and not its first. `common`: values of the first.
    pub fn skipping(&self, index: &IndexDescriptor, common: Arc<[Datum]>) -> Option<Path> {
        let mut path = Path::full_scan();
        let mut range = self.range(index, Some(common), &mut path);
        let is_narrowed = range.prefix.len() > 1
            || range.bounds.iter().any(|own| !matches!(own, KeyBound::NotNull));
        if !is_narrowed || !self.range(index, None, &mut Path::full_scan()).is_everything() {
            return None;
        }
        range.is_unique = false;
        path.guaranteed.clear();
        Some(self.finished(index, range, path))
    }

    fn through(&self, index: &IndexDescriptor, predicate: Option<Expr>) -> Path {
        let mut path = Path::full_scan();
        let mut range = self.range(index, None, &mut path);
        if let Some(predicate) = &predicate {
            let own = predicate.clone().into_conjuncts();
            let same = (0..self.conjuncts.len()).filter(|at| own.contains(&self.conjuncts[*at]));
            path.guaranteed.extend(same);
        }
        path.predicate = predicate;
        self.follow_order(index, &mut range, &mut path);
        self.finished(index, range, path)
    }

    /// Gives `path` its access.
    fn finished(&self, index: &IndexDescriptor, range: KeyRange, mut path: Path) -> Path {
        let entries =
            (index.id != ROWS_INDEX).then(|| EntryColumns::of_index(self.table, index)).flatten();
        let covering = entries.as_ref().is_some_and(|own| self.reads_only(own, &path.guaranteed));
        if let Some(entries) = entries.filter(|_| !covering && !range.is_unique) {
            let open = (0..self.conjuncts.len())
                .filter(|at| !path.used.contains(at) && !path.guaranteed.contains(at));
            path.on_entries = open.filter(|at| entries.can_test(&self.conjuncts[*at])).collect();
        }
        path.access = match self.whole_row_key(index, &range) {
            Some(key) => Access::PkGet { key },
            None => Access::Index { covering, range },
        };
        path
    }

    /// `skipped`: the common values of the first column, for a skip scan.
    fn range(
        &self,
        index: &IndexDescriptor,
        skipped: Option<Arc<[Datum]>>,
        path: &mut Path,
    ) -> KeyRange {
        let ordinals = self.table.index_ordinals(index);
        let mut range = KeyRange::all(index.id);
        let mut note = |conjunct: usize, is_exact: bool| {
            path.used.push(conjunct);
            path.guaranteed.extend(is_exact.then_some(conjunct));
        };
        let mut combinations = skipped.as_ref().map_or(1, |common| common.len());
        range.prefix.extend(skipped.map(KeyPart::Skip));
        let collators: Vec<_> = index
            .collations
            .last()
            .into_iter()
            .flat_map(|last| 0..=last.at)
            .map(|at| index.collator(at))
            .collect();
        for (at, ordinal) in ordinals.iter().enumerate().skip(range.prefix.len()) {
            let descending = index.columns[at].descending;
            let alike = index.columns[at + 1..].iter().take_while(|c| c.descending == descending);
            let following = &ordinals[at + 1..][..alike.count()];
            let found = terms(
                self.table,
                *ordinal,
                following,
                collators.get(at..).unwrap_or_default(),
                self.conjuncts,
            );
            if let Some(Term { value, conjunct, is_exact }) = found.part {
                let more = combinations.saturating_mul(value.count());
                if combinations == 1 || value.count() == 1 || more <= COMBINATIONS_MAX {
                    combinations = more;
                    note(conjunct, is_exact);
                    range.prefix.push(value);
                    continue;
                }
            }
            for Term { value, conjunct, is_exact } in found.bounds {
                if matches!(value, KeyBound::NotNull) && self.table.columns[*ordinal].not_null {
                    continue;
                }
                note(conjunct, is_exact);
                range.bounds.push(value);
            }
            break;
        }
        path.used.sort_unstable();
        path.used.dedup();
        let has_null = range.prefix.iter().any(|part| matches!(part, KeyPart::IsNull));
        range.is_unique = self.has_one_entry_per_value(index)
            && range.prefix.len() == ordinals.len()
            && !has_null;
        range
    }

    fn whole_row_key(&self, index: &IndexDescriptor, range: &KeyRange) -> Option<Vec<Expr>> {
        if index.id != ROWS_INDEX || !range.is_unique {
            return None;
        }
        let value = |(part, ordinal): (&KeyPart, usize)| match part {
            KeyPart::Equal(value) => {
                let ty = &self.table.columns[ordinal].ty.ty;
                encode_alike(value.sql_type(), ty).then(|| value.clone())
            }
            KeyPart::OneOf(_) | KeyPart::AnyOf(_) | KeyPart::IsNull | KeyPart::Skip(_) => None,
        };
        range.prefix.iter().zip(self.table.index_ordinals(index)).map(value).collect()
    }

    /// Notes how much of the wanted order the index gives, and in which direction.
    fn follow_order(&self, index: &IndexDescriptor, range: &mut KeyRange, path: &mut Path) {
        if self.order.is_empty() {
            return;
        }
        let table = self.table;
        // The entries of a non-unique index end with the row key.
        let suffix = table.index_by_id(ROWS_INDEX).filter(|_| !index.unique);
        let is_fixed = |ordinal: usize| {
            let part = terms(table, ordinal, &[], &[], self.conjuncts).part;
            part.is_some_and(|part| part.value.count() == 1)
        };
        let constrained = range.prefix.len() + usize::from(!range.bounds.is_empty());
        let columns = [Some(index), suffix].into_iter().flatten();
        let columns = columns.flat_map(|own| {
            let keys =
                own.columns.iter().enumerate().map(|(at, column)| (column, own.collator(at)));
            keys.zip(table.index_ordinals(own))
        });
        let mut columns = columns.enumerate().filter(|(_, (_, ordinal))| !is_fixed(*ordinal));
        let (mut reverse, mut has_nulls) = (None, false);
        let mut next = columns.next();
        for key in self.order {
            let (&Expr::Column { index: wanted, .. }, order) = key.expr.sorted_value() else {
                break;
            };
            if wanted >= table.columns.len() {
                break;
            }
            if !is_fixed(wanted) {
                let Some((at, ((column, collator), ordinal))) = next else { break };
                let is_reversed = key.descending != column.descending;
                let is_nullable = !table.columns[ordinal].not_null && at >= constrained;
                let nulls_agree = (key.nulls_first != column.nulls_first) == is_reversed;
                if ordinal != wanted
                    || !is_ordered_by(collator, order)
                    || (is_nullable && !nulls_agree)
                    || *reverse.get_or_insert(is_reversed) != is_reversed
                {
                    break;
                }
                has_nulls |= is_nullable;
                next = columns.next();
            }
            path.sorted += 1;
        }
        range.reverse = reverse == Some(true);
        range.merges_shards = reverse.is_some() && index.shards.is_some();
        let nulls_repeat = has_nulls || range.prefix.iter().any(|p| matches!(p, KeyPart::IsNull));
        path.is_total_order = next.is_none()
            && match self.has_one_entry_per_value(index) {
                true => !nulls_repeat && (range.is_unique || self.has_no_nulls(index)),
                false => suffix.is_some(),
            };
    }

    /// While a constraint is deferred, its transaction may have several.
    fn has_one_entry_per_value(&self, index: &IndexDescriptor) -> bool {
        let is_deferrable =
            || self.table.constraint_of_index(index.oid).is_some_and(|c| c.deferrable);
        index.unique && (index.id == ROWS_INDEX || !is_deferrable())
    }

    fn has_no_nulls(&self, index: &IndexDescriptor) -> bool {
        let ordinals = self.table.index_ordinals(index);
        ordinals.iter().all(|ordinal| self.table.columns[*ordinal].not_null)
    }

    /// Whether `entries` hold all that is read.
    pub fn reads_only(&self, entries: &EntryColumns<'_>, guaranteed: &[usize]) -> bool {
        let Some(columns) = self.columns else { return false };
        let tested = self.conjuncts.iter().enumerate().filter(|(at, _)| !guaranteed.contains(at));
        let tested = tested.flat_map(|(_, conjunct)| conjunct.columns());
        tested
            .chain(columns.iter().copied())
            .all(|ordinal| ordinal >= FOREIGN || entries.has(ordinal))
    }
}
