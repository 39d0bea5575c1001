//! How conditions become keys.
//!
//! ```text
//! terms.rs        what the conditions say about one column
//! path.rs         every way to a table's rows that these terms open
//! implication.rs  whether the conditions imply a partial index's predicate
//! expressions.rs  where conditions contain an indexed expression
//! spans.rs        a path's spans of keys, once its values are known
//! inverted/       the same steps for inverted indexes
//! nearest.rs      the vector index for an order by distance
//! oltp.rs         statements over one table that need no optimizer
//! simplify.rs     EXISTS and IN become semi and anti joins
//! ```
//!
//! `optimize` estimates the paths and picks one.

mod expressions;
mod implication;
pub mod inverted;
mod keyed;
pub mod nearest;
mod oltp;
pub(crate) mod path;
mod simplify;
pub mod spans;
pub(crate) mod terms;

pub(crate) use expressions::is_same;
pub(crate) use implication::implies;
pub use oltp::oltp_plan;
pub use simplify::simplify;
pub(crate) use simplify::{equal_pair, literal, widened};
pub use terms::{compares_exactly, key_column};
