//! What statements on a single row need when they run without an `ExecContext`: the row's key, and which expressions
//! can be evaluated.

use crate::large_values::has_externals;
use crate::table_code::{IndexCode, TableCode};
use catalog::{IndexId, TableDescriptor};
use core_domain::Key;
use core_domain::hash::HashSet;
use datum::{ColumnType, Datum, SqlType};
use expr::{BoundFunction, EvalContext, Expr, Volatility};
use plan::access::spans::KeyValues;
use plan::{KeyPart, KeyRange};

/// Stable functions that read only the transaction's start time and the time zone.
const CLOCK_FUNCTIONS: [&str; 5] =
    ["now", "current_timestamp", "transaction_timestamp", "localtimestamp", "current_date"];

/// Where a value comes from.
pub enum Source {
    Constant(Datum),
    Parameter(usize),
    /// Of the row; never in a key.
    Column(usize),
}

impl Source {
    #[inline]
    pub fn all(exprs: &[Expr]) -> Option<Box<[Self]>> {
        exprs.iter().map(Self::of).collect()
    }

    /// `None` for a column.
    #[inline]
    pub fn given<'v>(&'v self, params: &'v [Datum]) -> Option<&'v Datum> {
        match self {
            Source::Constant(value) => Some(value),
            Source::Parameter(index) => params.get(*index),
            Source::Column(_) => None,
        }
    }

    pub fn of(expr: &Expr) -> Option<Self> {
        match expr {
            Expr::Const(value, _) => Some(Source::Constant(value.clone())),
            Expr::Param { index, .. } => Some(Source::Parameter(*index)),
            Expr::Column { index, .. } => Some(Source::Column(*index)),
            _ => None,
        }
    }
}

/// The primary key that a statement names.
pub enum PointKey {
    /// By constants and parameters, which need no evaluator.
    Given(Box<[Source]>),
    Computed(Vec<Expr>),
}

impl PointKey {
    #[inline]
    pub fn of(parts: &[Expr]) -> Option<Self> {
        match Source::all(parts) {
            Some(sources) => Some(Self::Given(sources)),
            None => parts.iter().all(is_self_contained).then(|| Self::Computed(parts.to_vec())),
        }
    }

    /// `None` if a part fails, is NULL or does not fit its column.
    pub fn evaluate(&self, code: &TableCode, eval: &EvalContext<'_>) -> Option<Key> {
        match self {
            Self::Given(sources) => code.key_of(sources, eval.params),
            Self::Computed(parts) => {
                KeyValues { keys: code.row_keys.keys(), row: &[], eval }.key(parts).ok()?
            }
        }
    }
}

/// The value of a unique secondary index that a statement names. The index has neither expressions nor a predicate.
pub struct UniqueKey {
    index: IndexId,
    parts: Vec<Expr>,
}

impl UniqueKey {
    pub fn of(range: &KeyRange, table: &TableDescriptor) -> Option<Self> {
        let index = table.secondary_indexes().find(|index| index.id == range.index)?;
        if !range.is_unique || !range.bounds.is_empty() || !index.is_plain() {
            return None;
        }
        let value = |part: &KeyPart| match part {
            KeyPart::Equal(value) if is_self_contained(value) => Some(value.clone()),
            _ => None,
        };
        let parts: Option<Vec<Expr>> = range.prefix.iter().map(value).collect();
        Some(Self { index: range.index, parts: parts? })
    }

    pub fn index<'c>(&self, code: &'c TableCode) -> Option<&'c IndexCode> {
        code.index(self.index).ok()
    }

    /// The key of the index's entry. `None` if a part fails, is NULL or does not fit its column.
    pub fn evaluate(&self, code: &TableCode, eval: &EvalContext<'_>) -> Option<Key> {
        KeyValues { keys: &self.index(code)?.keys, row: &[], eval }.key(&self.parts).ok()?
    }

    /// The key of the entry of a `stored` row. `None` if that takes more than the row's own bytes.
    pub fn entry_of(&self, code: &TableCode, stored: &[u8]) -> Option<Key> {
        let (index, view) = (self.index(code)?, code.view(stored).ok()?);
        let values = code.columns(&view, index.ordinals.iter().copied()).ok()?;
        if has_externals(&values) {
            return None;
        }
        index.keys.prefix_of(&values).ok()
    }
}

/// Whether a value depends only on parameters, the row, and the transaction's time and formats.
#[inline]
pub fn is_self_contained(value: &Expr) -> bool {
    !value.any(&mut needs_session)
}

/// The same for a value of a new row, which may also be the next of a sequence or a random UUID.
#[inline]
pub fn is_self_contained_or_generated(value: &Expr) -> bool {
    !value.any(&mut |part| match part {
        Expr::Call { func, .. } if matches!(func.def.name, "nextval" | "gen_random_uuid") => false,
        _ => needs_session(part),
    })
}

/// Ignores the operands of `part`.
pub(crate) fn needs_session(part: &Expr) -> bool {
    let is_immutable = |func: &BoundFunction| func.def.volatility == Volatility::Immutable;
    match part {
        Expr::Subquery { .. } | Expr::OuterColumn { .. } => true,
        Expr::Call { func, .. } => {
            !(is_immutable(func)
                || func.prints_arguments()
                || CLOCK_FUNCTIONS.contains(&func.def.name))
                || func.arg_types.iter().any(may_name_objects)
        }
        Expr::AnyAll { op, .. } => !is_immutable(op),
        Expr::Cast { cast, .. } => may_name_objects(&cast.from) || may_name_objects(&cast.to),
        _ => false,
    }
}

/// Whether the text of such a value may need the catalog.
fn may_name_objects(ty: &ColumnType) -> bool {
    let mut seen = HashSet::default();
    let mut open = vec![ty.ty.clone()];
    while let Some(ty) = open.pop() {
        let ty = ty.element_type().unwrap_or(ty);
        if ty.is_reg() || ty == SqlType::Record {
            return true;
        }
        if let Some(row) = ty.composite().filter(|_| seen.insert(ty.oid())) {
            open.extend(row.fields.iter().map(|field| field.ty.clone()));
        }
    }
    false
}

impl TableCode {
    /// `None` if a part is NULL or does not fit its column.
    pub fn key_of<'v>(&self, sources: &'v [Source], params: &'v [Datum]) -> Option<Key> {
        let value = |source: &'v Source| source.given(params).filter(|value| !value.is_null());
        if let [source] = sources {
            return self.row_keys.of_values(std::slice::from_ref(value(source)?)).ok();
        }
        let values: Option<Vec<Datum>> =
            sources.iter().map(|source| value(source).cloned()).collect();
        self.row_keys.of_values(&values?).ok()
    }
}
