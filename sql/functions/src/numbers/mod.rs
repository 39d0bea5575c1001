//! Mathematical functions, and arithmetic on money.

mod buckets;
mod degrees;
pub(crate) mod math;
pub(crate) mod money;
