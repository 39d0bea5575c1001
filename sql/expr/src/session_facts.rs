//! What functions may ask of the session and its catalog: implemented in `sql`, absent in unit tests.
//!
//! All calls are synchronous. An implementation that needs I/O (sequences, sizes) blocks its worker
//! (`tokio::task::block_in_place`) or answers from what it prefetched; `Expr::is_volatile` and
//! `registry` names tell the planner beforehand that such a function occurs.

use crate::BoundRoutine;
use crate::error::{ExprError, Result};
use datum::{Datum, TypeContext};
use std::sync::Arc;

/// The defaults describe no session at all: absent objects, and 0A000. A client never sees them, since
/// what [reads the session](crate::Expr::reads_session) is only evaluated by its executors.
pub trait SessionFacts: Send + Sync {
    fn current_user(&self) -> String {
        "shanghai".to_owned()
    }
    fn session_user(&self) -> String {
        self.current_user()
    }
    /// `method:name` of the login. `None` if the client was not authenticated.
    fn system_user(&self) -> Option<String> {
        None
    }
    fn current_database(&self) -> String {
        "shanghai".to_owned()
    }
    /// The schemas of the search path that exist, in order; with `pg_catalog` if implicit ones are asked for.
    fn current_schemas(&self, _include_implicit: bool) -> Vec<String> {
        vec!["public".to_owned()]
    }
    /// Its OID, or zero while the session has no temporary relations.
    fn temporary_schema(&self) -> u32 {
        0
    }
    /// `version()`.
    fn version(&self) -> String {
        "PostgreSQL 15.0 (Shanghai)".to_owned()
    }
    /// Whether the statement may go on; long computations ask now and then.
    ///
    /// # Errors
    /// 57014 after a cancel request, or when its time is over.
    fn check_cancel(&self) -> Result<()> {
        Ok(())
    }
    /// The caller is about to compute for milliseconds or longer without calling `check_cancel`.
    fn expect_long_computation(&self) {}
    fn backend_pid(&self) -> i32 {
        0
    }
    /// Microseconds since 1970 UTC, now: `clock_timestamp()`.
    fn clock_timestamp(&self) -> i64 {
        std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .map_or(0, |elapsed| elapsed.as_micros() as i64)
    }
    fn postmaster_start_time(&self) -> i64 {
        0
    }
    fn is_in_recovery(&self) -> bool {
        false
    }
    fn transaction_id(&self) -> Result<i64> {
        Err(ExprError::unsupported("txid_current()"))
    }
    /// `None` where no transaction id has been assigned.
    fn transaction_id_if_assigned(&self) -> Option<i64> {
        None
    }
    /// `committed`, `aborted`, `in progress`, or `None` when it is too old to know.
    fn transaction_status(&self, _id: i64) -> Result<Option<String>> {
        Err(ExprError::unsupported("txid_status()"))
    }
    fn client_address(&self) -> Option<String> {
        None
    }
    fn client_port(&self) -> Option<i32> {
        None
    }
    /// Where this node serves SQL.
    fn server_address(&self) -> Option<std::net::SocketAddr> {
        None
    }
    fn current_query(&self) -> Option<String> {
        None
    }
    /// Sends the client a WARNING.
    fn warn(&self, _message: &str) {}
    /// `setseed`.
    fn set_random_state(&self, _state: u64) -> Result<()> {
        Err(ExprError::unsupported("setseed()"))
    }
    /// Adds `step` to that state and answers it; `None` if the session has set none.
    fn advance_random_state(&self, _step: u64) -> Option<u64> {
        None
    }

    /// Runs a routine of the catalog. Returns one value for each row.
    fn call_routine(&self, routine: &Arc<BoundRoutine>, _args: &[Datum]) -> Result<Vec<Datum>> {
        Err(ExprError::unsupported(format!("calling function {} here", routine.name)))
    }
    /// How many triggers are running inside each other.
    fn trigger_depth(&self) -> u32 {
        0
    }

    /// `current_setting`; `None`: no such parameter.
    fn setting(&self, _name: &str) -> Result<Option<String>> {
        Ok(None)
    }
    /// `set_config`; answers the new value.
    fn set_setting(&self, name: &str, _value: Option<&str>, _is_local: bool) -> Result<String> {
        Err(ExprError::unsupported(format!("set_config of \"{name}\"")))
    }

    /// Sequences, by oid (the argument is a `regclass`).
    fn nextval(&self, _sequence: u32) -> Result<i64> {
        Err(ExprError::unsupported("nextval()"))
    }
    fn currval(&self, _sequence: u32) -> Result<i64> {
        Err(ExprError::unsupported("currval()"))
    }
    fn setval(&self, _sequence: u32, _value: i64, _is_called: bool) -> Result<i64> {
        Err(ExprError::unsupported("setval()"))
    }
    fn lastval(&self) -> Result<i64> {
        Err(ExprError::new("55000", "lastval is not yet defined in this session"))
    }
    /// `pg_get_serial_sequence(table, column)`: the qualified name.
    fn serial_sequence(&self, _table: &str, _column: &str) -> Result<Option<String>> {
        Err(ExprError::unsupported("pg_get_serial_sequence()"))
    }
    /// `last_value` and `is_called` of a sequence.
    fn sequence_data(&self, _sequence: u32) -> Result<(i64, bool)> {
        Err(ExprError::unsupported("pg_get_sequence_data()"))
    }
    /// What SET TRANSACTION SNAPSHOT takes to see the same.
    fn export_snapshot(&self) -> Result<String> {
        Err(ExprError::unsupported("pg_export_snapshot()"))
    }
    /// `pg_sequence_last_value`.
    fn sequence_last_value(&self, _sequence: u32) -> Result<Option<i64>> {
        Err(ExprError::unsupported("pg_sequence_last_value()"))
    }

    /// Fails with 42501 if `name` is qualified by a schema that the role may not use.
    fn authorize_lookup(&self, _name: &str) -> Result<()> {
        Ok(())
    }
    /// The oid behind a possibly qualified and quoted name, as the input of `regclass` reads it.
    fn relation_oid(&self, _name: &str) -> Option<u32> {
        None
    }
    /// As `regclass` prints: quoted, qualified if not visible. `None`: no such relation.
    fn relation_name(&self, _oid: u32) -> Option<String> {
        None
    }
    fn namespace_oid(&self, _name: &str) -> Option<u32> {
        None
    }
    fn namespace_name(&self, _oid: u32) -> Option<String> {
        None
    }
    fn role_oid(&self, _name: &str) -> Option<u32> {
        None
    }
    /// `pg_get_userbyid` and `regrole`.
    fn role_name(&self, _oid: u32) -> Option<String> {
        None
    }
    /// Any type that the session's search path finds.
    fn type_oid(&self, _name: &str) -> Result<Option<u32>> {
        Ok(None)
    }
    /// Whether `name` means this routine of the catalog, although a built-in function has the same arguments.
    /// Fails with 42725 if the name is ambiguous.
    fn hides_built_in(
        &self,
        _name: &str,
        _routine: u32,
        _built_in: &crate::registry::FunctionDef,
    ) -> Result<bool> {
        Ok(false)
    }
    /// Only of types that are in no system schema.
    fn type_name(&self, _oid: u32) -> Option<String> {
        None
    }
    /// The oid and argument types of each routine of the catalog that a possibly qualified name finds.
    fn routines_named(&self, _name: &str) -> Vec<(u32, Vec<u32>)> {
        Vec::new()
    }
    /// A routine of the catalog, as `regproc` or, with arguments, `regprocedure` prints it.
    fn routine_name(&self, _oid: u32, _with_arguments: bool) -> Option<String> {
        None
    }
    /// An operator of the catalog, as `ty` prints it: `regoper` or `regoperator`.
    fn operator_name(&self, _ty: &datum::SqlType, _oid: u32) -> Option<String> {
        None
    }

    /// `pg_get_indexdef(oid, column, pretty)`; column 0 is the whole statement.
    fn index_definition(
        &self,
        _index: u32,
        _column: i32,
        _pretty: bool,
        _types: &TypeContext,
    ) -> Option<String> {
        None
    }
    fn constraint_definition(
        &self,
        _constraint: u32,
        _pretty: bool,
        _types: &TypeContext,
    ) -> Option<String> {
        None
    }
    fn view_definition(&self, _view: u32, _pretty: bool, _types: &TypeContext) -> Option<String> {
        None
    }
    fn definition(
        &self,
        _of: DefinitionOf,
        _oid: u32,
        _types: &TypeContext,
    ) -> Result<Option<String>> {
        Ok(None)
    }
    /// The table or index, its parent, and so on. Empty if it is neither partitioned nor a partition.
    fn partition_ancestors(&self, _relation: u32) -> Vec<u32> {
        Vec::new()
    }
    /// Its direct partitions; `None` if it is not partitioned.
    fn partitions(&self, _relation: u32) -> Option<Vec<u32>> {
        None
    }
    /// `row_security_active`.
    fn is_bound_by_policies(&self, _table: u32) -> bool {
        false
    }
    /// `pg_get_expr`.
    fn expression(
        &self,
        stored: &str,
        _relation: u32,
        _pretty: bool,
        _types: &TypeContext,
    ) -> String {
        stored.to_owned()
    }
    /// `obj_description(oid, catalog)`; the catalog is empty when it was not given.
    fn object_description(&self, _object: u32, _catalog: &str) -> Option<String> {
        None
    }
    fn shared_object_description(&self, _object: u32, _catalog: &str) -> Option<String> {
        None
    }
    fn column_description(&self, _relation: u32, _column: i32) -> Option<String> {
        None
    }
    /// `pg_table_is_visible` and its kin; `None`: no such object.
    fn is_visible(&self, _kind: ObjectKind, _oid: u32) -> Option<bool> {
        None
    }
    /// `pg_get_ruledef`.
    fn rule_definition(&self, _rule: u32, _types: &TypeContext) -> Option<String> {
        None
    }
    /// `pg_describe_object`.
    fn describe_object(&self, _class: u32, _object: u32, _column: i32) -> Result<Option<String>> {
        Err(ExprError::unsupported("pg_describe_object()"))
    }
    /// `pg_class.relfilenode`; `None` for a relation without storage.
    fn relation_filenode(&self, _relation: u32) -> Option<u32> {
        None
    }
    /// Which of INSERT, UPDATE and DELETE take the relation, or this column of it, in the bits of `pg_relation_is_updatable`.
    fn write_commands(&self, _relation: u32, _column: Option<i16>, _with_triggers: bool) -> i32 {
        0
    }
    /// Whether a key column of an index is descending, and whether its NULLs come first.
    fn index_column_order(&self, _index: u32, _column: i32) -> Option<(bool, bool)> {
        None
    }
    /// `has_*_privilege`. `user` is `None` for the current one. `None`: no object has that oid.
    fn has_privilege(
        &self,
        _kind: ObjectKind,
        _user: Option<&str>,
        _object: &ObjectName<'_>,
        _privilege: &str,
    ) -> Result<Option<bool>> {
        Err(ExprError::unsupported("asking for privileges"))
    }
    /// `pg_has_role`.
    fn has_role(
        &self,
        _user: Option<&str>,
        _role: &ObjectName<'_>,
        _privilege: &str,
    ) -> Result<bool> {
        Err(ExprError::unsupported("pg_has_role()"))
    }
    /// How many rows the last ANALYZE of a table counted; 0 without one.
    fn analyzed_rows(&self, _relation: u32) -> Result<i64> {
        Err(ExprError::unsupported("pg_stat_get_live_tuples()"))
    }
    /// An estimate in bytes; `None`: no such relation.
    fn relation_size(&self, _relation: u32, _which: RelationSize) -> Result<Option<i64>> {
        Err(ExprError::unsupported("pg_relation_size()"))
    }
    fn database_size(&self, _database: &ObjectName<'_>) -> Result<Option<i64>> {
        Err(ExprError::unsupported("pg_database_size()"))
    }
    fn tablespace_size(&self, _tablespace: &ObjectName<'_>) -> Result<Option<i64>> {
        Err(ExprError::unsupported("pg_tablespace_size()"))
    }

    /// `pg_advisory_lock` and its kin. True if taken; blocks unless `attempt`.
    fn advisory_lock(
        &self,
        _key: AdvisoryKey,
        _shared: bool,
        _until_commit: bool,
        _attempt: bool,
    ) -> Result<bool> {
        Err(ExprError::unsupported("advisory locking"))
    }
    /// True if it was held.
    fn advisory_unlock(&self, _key: AdvisoryKey, _shared: bool) -> Result<bool> {
        Err(ExprError::unsupported("advisory locking"))
    }
    fn advisory_unlock_all(&self) -> Result<()> {
        Ok(())
    }
    fn cancel_backend(&self, _pid: i32, _terminate: bool) -> Result<bool> {
        Err(ExprError::unsupported("pg_cancel_backend()"))
    }
    /// Whether that session has ended within `timeout`.
    fn await_exit(&self, _pid: i32, _timeout: std::time::Duration) -> Result<bool> {
        Err(ExprError::unsupported("pg_terminate_backend()"))
    }
    /// `pg_blocking_pids`: the sessions that this one waits for.
    fn blocking_pids(&self, _pid: i32) -> Result<Vec<i32>> {
        Err(ExprError::unsupported("pg_blocking_pids()"))
    }
    /// `pg_notify`.
    fn notify(&self, _channel: &str, _payload: &str) -> Result<()> {
        Err(ExprError::unsupported("pg_notify()"))
    }
    /// `pg_listening_channels`.
    fn listening_channels(&self) -> Vec<String> {
        Vec::new()
    }
    /// `pg_notification_queue_usage`: from 0 to 1.
    fn notification_queue_usage(&self) -> Result<f64> {
        Err(ExprError::unsupported("pg_notification_queue_usage()"))
    }
    fn sleep(&self, duration: std::time::Duration) -> Result<()> {
        std::thread::sleep(duration);
        Ok(())
    }
    /// The row as it is then.
    fn resolve_conflict(&self, _id: &str, _choice: &str) -> Result<Option<String>> {
        Err(ExprError::unsupported("resolve_conflict()"))
    }
    /// Only checks that the role may: ALTER SYSTEM takes effect by itself.
    fn reload_configuration(&self) -> Result<()> {
        Ok(())
    }
    /// The rows of the function's result.
    fn replication(&self, _call: crate::ReplicationCall<'_>) -> Result<Vec<Vec<datum::Datum>>> {
        Err(ExprError::unsupported("a function of logical replication in this place"))
    }
    /// On all nodes.
    fn reset_statistics(&self, _reset: StatisticsReset) -> Result<()> {
        Err(ExprError::unsupported("resetting statistics"))
    }
}

/// An object, or a part of one, that a `pg_get_` function prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefinitionOf {
    Trigger {
        pretty: bool,
    },
    PartitionKey,
    PartitionConstraint,
    Statistics,
    StatisticsColumns,
    Routine,
    Arguments {
        with_defaults: bool,
    },
    /// By the parameter's position, from zero.
    ArgumentDefault(usize),
    Result,
    StandardBody,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatisticsReset {
    /// The counters of the current database, its tables and its indexes.
    Database,
    /// Entries of pg_stat_statements. Zero matches any.
    Statements { role: u32, database: u32, id: i64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ObjectKind {
    Table,
    Column,
    /// A table, for the privileges on any of its columns.
    AnyColumn,
    Sequence,
    Schema,
    Database,
    Function,
    Type,
    Language,
    Tablespace,
    Operator,
    OperatorClass,
    Collation,
    Conversion,
    TextSearch,
    Statistics,
    /// A setting.
    Parameter,
}

/// As the privilege functions take it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectName<'a> {
    Oid(u32),
    Name(&'a str),
    /// A column of a table, by name or number.
    Column {
        table: Option<&'a str>,
        table_oid: u32,
        column: Option<&'a str>,
        number: i16,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelationSize {
    /// `pg_relation_size`: the rows of a table, or one index.
    Main,
    /// `pg_table_size`.
    Table,
    /// `pg_indexes_size`.
    Indexes,
    /// `pg_total_relation_size`.
    Total,
}

/// One 64-bit key or two of 32 bits: two key spaces, as in PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AdvisoryKey {
    Big(i64),
    Pair(i32, i32),
}

/// No session at all: constants in DDL, unit tests.
#[derive(Debug, Default)]
pub struct NoSession;

impl SessionFacts for NoSession {}
