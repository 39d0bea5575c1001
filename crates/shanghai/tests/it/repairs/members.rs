//! Nodes that leave, die for good, or run out of space.
