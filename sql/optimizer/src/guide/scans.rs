//! What hints and settings ask of one scan.

use super::{Guide, Penalty};
use crate::logical::Scan;
use catalog::table::ROWS_INDEX;
use catalog::{IndexDescriptor, IndexId, TableDescriptor};
use plan::Access;
use plan::hints::{Feature, Indexes, Kind};
use plan::optimize::Methods;

/// The key of a table without a primary key, as EXPLAIN calls it.
const ROW_ID: &str = "rowid";

/// `IndexOnlyScan` gets its index, but has to fetch rows.
const NOT_COVERING: Penalty = Penalty { hints: 4, disabled: 0 };
/// Against `Ordered` or `NoOrdered`.
const WRONG_ORDER: Penalty = Penalty { hints: 2, disabled: 0 };
/// `BitmapScan` gets only some of its indexes. That still follows the hint.
const FEWER_INDEXES: Penalty = Penalty { hints: 1, disabled: 0 };

pub(crate) struct ScanRule<'a> {
    table: &'a TableDescriptor,
    /// The table that the query names: `table`, or one that covers it.
    root: &'a TableDescriptor,
    hint: Option<ScanHint<'a>>,
    disabled_indexes: Vec<&'a Indexes>,
    is_ordered: Option<bool>,
    disabled: Methods,
}

#[derive(Clone, Copy)]
struct ScanHint<'a> {
    position: usize,
    methods: Methods,
    is_negated: bool,
    indexes: &'a Indexes,
}

impl<'a> Guide<'a> {
    /// `table` is the one that `scan` reads.
    pub fn scan(&self, scan: &Scan, table: &'a TableDescriptor) -> ScanRule<'a> {
        let relation = (!self.own.is_empty()).then(|| self.relations.at(scan.cols.start)).flatten();
        let root = relation.and_then(|at| self.relations.list[at].table.as_deref());
        let (mut hint, mut disabled_indexes) = (None, Vec::new());
        for (position, kind) in self.about(relation) {
            match *kind {
                Kind::Scan { methods, is_negated, ref indexes } if methods != Methods::NONE => {
                    hint.get_or_insert(ScanHint { position, methods, is_negated, indexes });
                }
                Kind::DisableIndex(ref indexes) => disabled_indexes.push(indexes),
                _ => {}
            }
        }
        ScanRule {
            table,
            root: root.unwrap_or(table),
            hint,
            disabled_indexes,
            is_ordered: self.feature(relation, Feature::Ordered),
            disabled: self.options.disabled,
        }
    }
}

impl ScanRule<'_> {
    /// `enable_indexscan = off` rules out every index, unless a hint speaks of the scan.
    pub fn reads_whole_table(&self) -> bool {
        self.hint.is_none() && self.disabled.has(Methods::INDEX_SCAN)
    }

    /// Whether the entries of an index may stand in for their rows.
    pub fn may_cover(&self) -> bool {
        match self.hint {
            Some(ScanHint { methods, is_negated: false, .. }) => methods != Methods::INDEX_SCAN,
            Some(ScanHint { methods, .. }) if methods.has(Methods::INDEX_ONLY_SCAN) => false,
            _ => !self.disabled.has(Methods::INDEX_ONLY_SCAN),
        }
    }

    pub fn forbids_order(&self) -> bool {
        self.is_ordered == Some(false)
    }

    pub fn has_hint(&self) -> bool {
        self.hint.is_some()
    }

    pub fn asks_for(&self, methods: Methods) -> bool {
        self.hint.is_some_and(|hint| !hint.is_negated && hint.methods.has(methods))
    }

    /// Whether a hint asks for a bitmap scan of certain indexes.
    pub fn lists_bitmap_indexes(&self) -> bool {
        self.asks_for(Methods::BITMAP_SCAN)
            && self.hint.is_some_and(|own| *own.indexes != Indexes::Any)
    }

    /// Whether a hint lists `index` for a scan, or lists none.
    pub fn prefers(&self, index: IndexId) -> bool {
        self.hint.is_none_or(|hint| self.is_among(index, hint.indexes))
    }

    /// Whether a bitmap scan should consider `index`.
    pub fn may_combine(&self, index: IndexId) -> bool {
        !self.is_disabled(index) && (!self.asks_for(Methods::BITMAP_SCAN) || self.prefers(index))
    }

    /// False if it reads an index that `DisableIndex` names. A scan of the whole table is always allowed.
    pub fn allows(&self, access: &Access) -> bool {
        self.disabled_indexes.is_empty()
            || access.is_whole_table()
            || !indexes_of(access).into_iter().any(|index| self.is_disabled(index))
    }

    /// `sorted`: so many of the wanted sort keys are in order.
    pub fn penalty(&self, access: &Access, sorted: usize) -> Penalty {
        let is_disabled = match method_of(access) {
            // A table is the index of its primary key.
            Methods::SEQ_SCAN => self.disabled.has(Methods::SEQ_SCAN) && sorted == 0,
            method => self.disabled.has(method | Methods::INDEX_SCAN),
        };
        self.against_hint(access, sorted)
            + WRONG_ORDER.when(self.is_ordered == Some(sorted == 0))
            + Penalty::DISABLED.when(is_disabled)
    }

    /// The position of its hint, and whether `access` follows that.
    pub fn verdict(&self, access: &Access, sorted: usize) -> Option<(usize, bool)> {
        Some((self.hint?.position, self.against_hint(access, sorted) <= FEWER_INDEXES))
    }

    fn against_hint(&self, access: &Access, sorted: usize) -> Penalty {
        let Some(hint) = self.hint else { return Penalty::default() };
        let (method, indexes) = (method_of(access), indexes_of(access));
        if hint.is_negated {
            return Penalty::BROKEN_HINT.when(hint.methods.has(method));
        }
        if !indexes.iter().all(|index| self.is_among(*index, hint.indexes)) {
            return Penalty::BROKEN_HINT;
        }
        match (hint.methods, method, hint.indexes) {
            (Methods::BITMAP_SCAN, Methods::BITMAP_SCAN, Indexes::Named(names)) => {
                FEWER_INDEXES.when(indexes.len() < names.len())
            }
            (Methods::INDEX_ONLY_SCAN, Methods::INDEX_SCAN, _) => NOT_COVERING,
            (Methods::INDEX_SCAN, Methods::SEQ_SCAN, _) => Penalty::BROKEN_HINT.when(sorted == 0),
            (asked, found, _) => Penalty::BROKEN_HINT.when(asked != found),
        }
    }

    fn is_disabled(&self, index: IndexId) -> bool {
        self.disabled_indexes.iter().any(|indexes| self.is_among(index, indexes))
    }

    fn is_among(&self, index: IndexId, indexes: &Indexes) -> bool {
        *indexes == Indexes::Any
            || [self.table, self.root]
                .iter()
                .any(|own| indexes.has(index_name(self.table, own, index)))
    }
}

pub(crate) fn method_of(access: &Access) -> Methods {
    match access {
        whole if whole.is_whole_table() => Methods::SEQ_SCAN,
        Access::Index { covering: true, .. } => Methods::INDEX_ONLY_SCAN,
        Access::Index { .. } | Access::PkGet { .. } | Access::Nearest(_) => Methods::INDEX_SCAN,
        Access::Union(_) | Access::Inverted(_) => Methods::BITMAP_SCAN,
        Access::Values(_) => Methods::NONE,
    }
}

/// Each once.
pub(crate) fn indexes_of(access: &Access) -> Vec<IndexId> {
    let mut all = match access {
        Access::Values(_) => Vec::new(),
        Access::PkGet { .. } => vec![ROWS_INDEX],
        Access::Index { range, .. } => vec![range.index],
        Access::Union(ranges) => ranges.iter().map(|range| range.index).collect(),
        Access::Inverted(scan) => scan.search.matches().iter().map(|own| own.index).collect(),
        Access::Nearest(scan) => vec![scan.index],
    };
    all.sort_unstable();
    all.dedup();
    all
}

/// What hints call an index of `table`: the name of its counterpart in `root`, which covers that table, or else its own.
pub(crate) fn index_name<'t>(
    table: &'t TableDescriptor,
    root: &'t TableDescriptor,
    index: IndexId,
) -> &'t str {
    let Some(index) = table.index_by_id(index) else { return ROW_ID };
    if root.oid == table.oid {
        return &index.name;
    }
    let attached = index.parent.and_then(|parent| root.index(parent));
    let alike = || root.indexes.iter().find(|own| are_alike((root, own), (table, index)));
    &attached.or_else(alike).unwrap_or(index).name
}

fn are_alike(
    a: (&TableDescriptor, &IndexDescriptor),
    b: (&TableDescriptor, &IndexDescriptor),
) -> bool {
    fn keys<'t>(
        (table, index): (&'t TableDescriptor, &'t IndexDescriptor),
    ) -> impl Iterator<Item = (Option<&'t str>, bool)> {
        let columns = index.columns.iter().map(|key| {
            (table.column(key.column).map(|column| column.name.as_str()), key.descending)
        });
        columns.chain(index.expressions.iter().map(|key| (Some(&*key.sql), false)))
    }
    a.1.kind == b.1.kind
        && a.1.unique == b.1.unique
        && a.1.predicate.as_deref() == b.1.predicate.as_deref()
        && keys(a).eq(keys(b))
}
