//! Nodes that return without their disks or at other addresses.
