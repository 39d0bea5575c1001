//! The rows of `pg_catalog`, `information_schema` and `shanghai`, computed when they are read.
//!
//! [`catalog::builtin::virtual_tables`] defines the relations and their columns, so planning does not need this crate.
//! [`rows`] computes one relation from a catalog and a [`VirtualContext`].
//!
//! From the top down; a module imports only those after it:
//!
//! ```text
//! dispatch            the row function of each relation
//! relations           pg_class, pg_attribute, pg_attrdef, pg_index, ...
//! lookup              the objects that a read by key can return
//! depend              pg_depend
//! partitions          pg_partitioned_table, pg_inherits
//! programs            pg_am, pg_opclass
//! information_schema  the standard's views
//! describe            pg_describe_object
//! cluster             pg_database, pg_roles, pg_settings, pg_stat_activity, shanghai.*
//! constraints         pg_constraint
//! families            pg_opfamily, pg_amop
//! listings            pg_tables, pg_views, pg_indexes, pg_sequences, pg_timezone_*
//! operators           pg_operator, pg_cast
//! triggers            pg_trigger
//! routines            pg_proc, pg_aggregate, pg_language
//! privileges          ACL columns, pg_default_acl, the standard's views of grants
//! publications        pg_publication*
//! shared_depend       pg_shdepend
//! types               pg_type, pg_range
//! activity            pg_stat_statements, pg_stat_database, pg_stat_*_tables
//! advice              shanghai.index_advice
//! collations          pg_collation
//! defined_types       users' types in pg_type, pg_enum
//! extensions          pg_extension, pg_available_extensions
//! feeds               slots and subscriptions
//! memberships         pg_auth_members
//! operations          shanghai.jobs, shanghai.versions, shanghai.encryption_keys
//! plans               shanghai.plans, shanghai.statement_rules
//! policies            pg_policy
//! progress            pg_stat_progress_*
//! statistics          pg_stats, pg_statistic_ext
//! text_search         pg_ts_*
//! type_comments       the comments on built-in types
//! row                 builds a row by column names
//! context             what rows need beyond the catalog: sessions, settings, functions
//! ```
//!
//! Invariants:
//!
//! - Nothing here performs I/O or waits. The caller gathers the cluster's state into the context first.
//! - No row has more or fewer values than its relation has columns.

mod activity;
mod advice;
mod cluster;
mod collations;
mod constraints;
mod context;
mod defined_types;
mod depend;
mod describe;
mod dispatch;
mod extensions;
mod families;
mod feeds;
mod information_schema;
mod listings;
mod lookup;
mod memberships;
mod operations;
mod operators;
pub mod partitions;
mod plans;
mod policies;
mod privileges;
mod programs;
mod progress;
mod publications;
mod relations;
mod routines;
mod row;
mod shared_depend;
mod statistics;
mod text_search;
mod triggers;
pub mod type_comments;
mod types;

pub use constraints::constraint_row;
pub use context::activity::{
    ChangeKind, ChangePhase, ChangeProgress, DatabaseUsage, FunctionUsage, PreparedTransactionInfo,
    RelationUsage, SpanInfo, StatementInfo, StatementsInfo, TimesInfo, TlsInfo, UsageInfo,
};
pub use context::advice::{AdviceInfo, AdviceKind};
pub use context::operations::{
    EdgeInfo, EdgeState, JobInfo, KeyUsage, RangeCheckInfo, RecoverableInfo, ReserveInfo,
    ResourceUseInfo, VersionInfo,
};
pub use context::plans::{PinAttempt, PlanInfo, RuleAction, StatementPlans, StatementRule};
pub use context::sought::Sought;
pub use context::{
    CastInfo, ConflictInfo, CursorInfo, EventInfo, FunctionInfo, LockInfo, NodeInfo, OperatorInfo,
    PreparedInfo, ProvisionalInfo, RangeInfo, SessionInfo, SettingInfo, VirtualContext,
};
pub use describe::{describe_object, identify_object};
pub use dispatch::rows;
pub use feeds::{shows_slots, shows_subscriptions};
pub use privileges::{array as acl_array, object_acl};
pub use publications::column_numbers;
pub use relations::index_row;
pub use routines::LANGUAGES;
pub use row::HIDDEN_TEXT;
