//! Nodes with wrong clocks, and what a time that a user names means.
