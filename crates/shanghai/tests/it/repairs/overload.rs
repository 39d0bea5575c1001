//! A busy cluster is slow, but it does not fail.
