//! Prints and reads numbers, dates and times by a template.

mod template;
pub(crate) mod to_char;
pub(crate) mod to_number;
pub(crate) mod to_timestamp;
