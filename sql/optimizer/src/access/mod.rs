//! How conditions become keys.
//!
//! ```text
//! path.rs         every way to a table's rows that the terms open
//! terms.rs        what the conditions say about one column
//! implied.rs      the bounds that follow from ILIKE and from the containment of networks
//! keyed.rs        the same under a nondeterministic collation
//! expressions.rs  where conditions contain an indexed expression
//! inverted.rs     the conditions that inverted indexes answer
//! nearest.rs      the vector index for an order by distance
//! ```
//!
//! `read` estimates the paths and picks one.

mod expressions;
pub(crate) mod implied;
pub(crate) mod inverted;
mod keyed;
pub(crate) mod nearest;
pub(crate) mod path;
pub(crate) mod terms;
