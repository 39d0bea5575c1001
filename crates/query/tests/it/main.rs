//! Transactions over ranges and nodes, in one process. One binary, since each would be linked for a minute.

mod async_commit;
mod attraction;
mod bulk;
mod commit_checks;
mod directory;
mod erasing;
mod failures;
mod garbage;
mod histories;
mod leaders;
mod lost_locks;
mod merge_histories;
mod merges;
mod near;
mod nearest;
mod one_log;
mod planted;
mod prepared;
mod quiescence;
mod round_trips;
mod serializable;
mod splits;
mod strong_reads;
mod support;
mod transactions;
mod undecided;
