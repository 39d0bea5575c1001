//! Functions on text, bytes and bit strings.

pub(crate) mod bit_strings;
pub(crate) mod bytes;
pub(crate) mod collated;
pub(crate) mod encodings;
pub(crate) mod format;
pub(crate) mod regex;
pub(crate) mod text;
pub(crate) mod unicode;
