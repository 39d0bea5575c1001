//! How a bound statement reaches its rows.
//!
//! ```text
//! path.rs       conjuncts over one table's row -> the best Access and what is left to test
//! oltp.rs       a relational tree over one table -> an OltpPlan, where that is enough
//! effects.rs    functions that act, in columns that nobody uses
//! simplify.rs   EXISTS and IN in WHERE -> semi and anti joins; conditions -> the side they speak of
//! ```

mod effects;
mod oltp;
mod path;
mod simplify;

pub use oltp::oltp_plan;
pub use path::{AccessPath, choose};
pub(crate) use simplify::equal_pair;
pub use simplify::simplify;
