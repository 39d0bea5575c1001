//! Functions on the session, its catalog and the cluster. They read their arguments and leave the work to `SessionFacts`.

pub(crate) mod built_in_routines;
pub(crate) mod catalog;
pub(crate) mod counters;
pub(crate) mod monitoring;
pub(crate) mod privileges;
pub(crate) mod replication;
pub(crate) mod sequences;
pub(crate) mod session;
pub(crate) mod statement_rules;
