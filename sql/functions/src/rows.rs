//! The result of a set-returning function, and the limit on its size.

use datum::Datum;
use expr::Result;
use metering::Metered;
use sql_error::{SqlError, sqlstate};

pub(crate) type Rows = Result<Vec<Vec<Datum>>>;

/// Most rows of one call, since they are made at once.
pub(crate) const ROWS_MAX: usize = 10_000_000;

/// Rows of one value.
pub(crate) fn one_column(items: impl ExactSizeIterator<Item = Datum>) -> Rows {
    check_rows(items.len())?;
    Ok(items.map(|item| vec![item]).metered().collect())
}

/// # Errors
/// 54000 beyond [`ROWS_MAX`].
pub(crate) fn check_rows(count: usize) -> Result<()> {
    if count > ROWS_MAX {
        return Err(too_many());
    }
    metering::reserve(count * size_of::<(Vec<Datum>, Datum)>());
    Ok(())
}

pub(crate) fn too_many() -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("a set of more than {ROWS_MAX} rows"))
}
