//! What a table does with two changes of a row that did not know of each other: its `WITH (...)` options.
//!
//! ```text
//! conflict_resolution = 'last_write_wins' | 'first_write_wins' | 'merge_columns' | 'keep_both' | 'manual'
//! merge.stock = 'sum' | 'max' | 'min' | 'union'       of column stock, with merge_columns
//! ```
//!
//! Without the first one, a table takes no provisional writes. A partition without it follows its parent. A strategy is
//! an implementation of [`Strategy`] and a place in `STRATEGIES`.

pub mod former;
mod merge;
mod strategies;

pub use merge::{Merge, merge_columns};

use crate::{Catalog, Result, RowKey, TableDescriptor};
use datum::{Datum, typmod};
use sql_error::SqlError;
use std::fmt::Debug;
use std::mem::discriminant;
use strategies::{MergeColumns, STRATEGIES};

pub const RESOLUTION: &str = "conflict_resolution";
pub(crate) const MERGE: &str = "merge.";

/// One row that was written on two sides. `None`: there is no such row.
#[derive(Clone, Copy, Debug)]
pub struct Conflict<'a> {
    /// As the provisional writer saw it.
    pub before: Option<&'a [Datum]>,
    /// The provisional writer's.
    pub ours: Option<&'a [Datum]>,
    /// The table's.
    pub theirs: Option<&'a [Datum]>,
    /// By the clocks of the nodes that wrote.
    pub ours_is_later: bool,
    /// By ordinal.
    pub merges: &'a [Option<Merge>],
}

/// What the table has from now on.
#[derive(Clone, Debug)]
pub enum Verdict {
    Ours,
    Theirs,
    Merged(Vec<Datum>),
}

impl Verdict {
    /// As the columns of `table` hold it.
    ///
    /// # Errors
    /// 22003: more digits than they have.
    pub fn fit(self, table: &TableDescriptor) -> Result<Self> {
        let Verdict::Merged(row) = self else { return Ok(self) };
        let columns = row.into_iter().zip(&table.columns);
        let fitted = columns.map(|(value, column)| typmod::apply(value, &column.ty, false));
        match fitted.collect() {
            Ok(row) => Ok(Verdict::Merged(row)),
            Err(error) => Err(SqlError::new(&error.sqlstate, &error.message)),
        }
    }
}

pub trait Strategy: Debug + Send + Sync {
    /// As `conflict_resolution` names it.
    fn name(&self) -> &'static str;

    /// # Errors
    /// 22003: the two cannot be made into one.
    fn resolve(&self, conflict: &Conflict<'_>) -> Result<Verdict>;

    /// Whether it matters which side is the later one.
    fn goes_by_time(&self, conflict: &Conflict<'_>) -> bool {
        let verdict = |ours_is_later| self.resolve(&Conflict { ours_is_later, ..*conflict }).ok();
        match (verdict(true), verdict(false)) {
            (Some(Verdict::Merged(later)), Some(Verdict::Merged(earlier))) => {
                later.iter().zip(&earlier).any(|(a, b)| a.compare(b).is_ne())
            }
            (later, earlier) => {
                later.as_ref().map(discriminant) != earlier.as_ref().map(discriminant)
            }
        }
    }

    /// Whether both sides are kept until somebody calls `resolve_conflict()`.
    fn leaves_open(&self) -> bool {
        false
    }
}

#[derive(Clone, Debug)]
pub struct Resolution {
    pub strategy: &'static dyn Strategy,
    /// By ordinal; `None`: the later write.
    pub merges: Vec<Option<Merge>>,
}

/// The option of a column: it is renamed and dropped along with it.
pub fn rename_merge(table: &mut TableDescriptor, from: &str, to: Option<&str>) {
    let old = format!("{MERGE}{from}");
    match to {
        None => table.options.plain.retain(|(name, _)| *name != old),
        Some(to) => {
            let renamed = table.options.plain.iter_mut().filter(|(name, _)| *name == old);
            renamed.for_each(|(name, _)| *name = format!("{MERGE}{to}"));
        }
    }
}

/// Whether a strategy is in force for the rows of `table`.
pub fn has_strategy(table: &TableDescriptor, catalog: &Catalog) -> bool {
    declaring_table(table, catalog).is_some()
}

/// The table itself or its nearest ancestor with the option. It has no effect without a primary key.
fn declaring_table<'a>(
    table: &'a TableDescriptor,
    catalog: &'a Catalog,
) -> Option<&'a TableDescriptor> {
    let mut own = table;
    while own.options.iter().all(|(name, _)| name != RESOLUTION) {
        own = &**catalog.table(own.parent()?)?;
    }
    (table.row_key() != RowKey::Hidden && own.row_key() != RowKey::Hidden).then_some(own)
}

/// A feature of the table that a merge cannot enforce, because it runs outside the writer's statement.
pub fn merge_obstacle(table: &TableDescriptor) -> Option<&'static str> {
    if table.triggers.iter().any(|trigger| trigger.enabled.fires(true)) {
        Some("triggers that are ENABLE REPLICA or ENABLE ALWAYS")
    } else if !table.inheritance.is_empty() {
        Some("inheritance")
    } else if table.indexes.iter().any(|index| !index.exclusion.is_empty()) {
        Some("exclusion constraints")
    } else {
        None
    }
}

impl Resolution {
    /// That of the table or of an ancestor. `None`: the table takes no provisional writes.
    ///
    /// # Errors
    /// As [`of`](Self::of).
    pub fn in_force(table: &TableDescriptor, catalog: &Catalog) -> Result<Option<Self>> {
        let Some(declaring) = declaring_table(table, catalog) else { return Ok(None) };
        let mut found = Self::of(declaring)?;
        if let Some(own) = found.as_mut().filter(|_| declaring.oid != table.oid) {
            let ordinals = table.ordinals_in(declaring);
            own.merges = ordinals.into_iter().map(|at| own.merges[at]).collect();
        }
        Ok(found)
    }

    /// What the table's own options say.
    ///
    /// # Errors
    /// 22023 for values that are none, 42703 for a column that is none, 0A000 for what a column's type cannot do.
    pub fn of(table: &TableDescriptor) -> Result<Option<Self>> {
        let invalid = |name: &str, value: &str| {
            SqlError::new("22023", format!("invalid value for option \"{name}\": \"{value}\""))
        };
        let mut merges = vec![None; table.columns.len()];
        for (name, value) in &table.options.plain {
            let Some(column) = name.strip_prefix(MERGE) else { continue };
            let (ordinal, of) = table
                .column_named(column)
                .ok_or_else(|| SqlError::no_column(column, &table.name))?;
            let merge = Merge::parse(value).ok_or_else(|| invalid(name, value))?;
            if !merge.takes(&of.ty.ty) {
                let what =
                    format_args!("merge = '{value}' on a column of type {}", of.ty.ty.name());
                return Err(SqlError::unsupported(what));
            }
            if table.row_key_ordinals().contains(&ordinal) {
                return Err(SqlError::new("22023", format!("\"{name}\" is of the primary key")));
            }
            merges[ordinal] = Some(merge);
        }
        let merges_columns = merges.iter().any(Option::is_some);
        let given = table.options.iter().find(|(name, _)| name == RESOLUTION);
        let strategy = match given {
            Some((_, value)) => {
                let found = STRATEGIES.iter().find(|strategy| strategy.name() == value);
                Some(*found.ok_or_else(|| invalid(RESOLUTION, value))?)
            }
            None => None,
        };
        if merges_columns && strategy.is_none_or(|strategy| strategy.name() != MergeColumns.name())
        {
            let message = "merge options need conflict_resolution = 'merge_columns'";
            return Err(SqlError::new("22023", message));
        }
        let Some(strategy) = strategy else { return Ok(None) };
        if table.row_key() == RowKey::Hidden {
            // A dump adds the primary key after the rows.
            return Ok(None);
        }
        Ok(Some(Self { strategy, merges }))
    }
}
