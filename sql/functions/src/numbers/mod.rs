//! Mathematical functions, and arithmetic on money.

mod degrees;
pub(crate) mod math;
pub(crate) mod money;
