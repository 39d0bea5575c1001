//! The results of evaluation.

use datum::Datum;
use sql_error::SqlError;

pub use sql_error::SqlResult as Result;
pub type EvalResult = Result<Datum>;

/// XX000: a kernel got values of other types than its signature declares.
pub fn wrong_arguments(args: &[Datum]) -> SqlError {
    let types: Vec<String> = args.iter().map(|arg| arg.natural_type().name()).collect();
    SqlError::internal(format!("a kernel was called with ({})", types.join(", ")))
}
