//! Casts, checks and functions of the types that the catalog defines.

mod constraints;
mod enums;
mod records;

pub use constraints::{DomainRules, TypeConstraints};
pub(crate) use enums::register;
pub(crate) use records::convert_record;
pub use records::redefine;
