//! Evaluates expressions a column at a time, on Arrow arrays.
//!
//! ```text
//! program.rs    an expression, ready to run on batches      compile.rs    chooses a kernel for each of its parts
//! evaluate.rs   runs those kernels                          value.rs      what they pass to each other
//! exact.rs      integers, numerics and times                floats.rs     double precision
//! texts.rs      strings                                     choose.rs     CASE and COALESCE
//! times.rs      functions of a day, an hour or a minute     payloads.rs   byte strings in Arrow arrays
//! bits.rs       masks of rows
//! ```
//!
//! Invariant: a kernel gives exactly what `Expr::eval` gives, or gives up. It reports no error. After a kernel has given up, as on
//! an overflow or a NaN, the batch is evaluated row by row.

pub mod bits;
mod choose;
mod compile;
mod evaluate;
mod exact;
mod floats;
mod payloads;
mod program;
mod texts;
mod times;
mod value;

pub use exact::Exact;
pub use floats::ordered_bits;
pub use payloads::Payloads;
pub use program::Program;
