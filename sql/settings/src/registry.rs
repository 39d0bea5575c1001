//! The settings that exist: names, defaults and domains as in PostgreSQL, plus ours.
//!
//! A setting that would change what the server does, and does not yet, is not listed with values
//! other than the one that is true: `SET` to anything else is an error, or a warning where scripts set it.
//! Those that only tune
//! PostgreSQL's own planner are accepted and shown, as hints that we do not need.

mod compatibility;
mod spec;

use compatibility::{FOR_SUPERUSERS, OF_SESSIONS, OF_THE_SERVER, amount};
pub use spec::{Domain, Scope, Spec, Unit};
use spec::{
    NO_EFFECT, fixed, ignored, joined, limit, node, reported, shown, unchangeable, unused, user,
};
use sql_error::{SqlError, absent};

const ONE_LOCALE: &str = "messages and formats are those of the C locale";
const ONE_LOG: &str = "log_filter and log_min_duration_statement say what is logged";
const OWN_SOCKET: &str = "a session cannot change its socket";
const ONE_BUDGET: &str = "query_memory and transaction_memory limit the memory of statements";

const MS: Domain = Domain::Int { min: 0, max: i32::MAX as i64, unit: Unit::Milliseconds };
const SECONDS: Domain = Domain::Int { min: 0, max: i32::MAX as i64, unit: Unit::Seconds };
const COUNT: Domain = Domain::Int { min: 0, max: i32::MAX as i64, unit: Unit::None };
const LISTS: Domain = Domain::Int { min: 1, max: 32_768, unit: Unit::None };
const UNTIL_LIMIT: &str = "a search of a vector index goes on until its LIMIT is met";
const PERCENT: Domain = Domain::Int { min: 1, max: 100, unit: Unit::None };
const FRACTION: Domain = Domain::Real { min: 0.0, max: 1.0 };
const COST: Domain = Domain::Real { min: 0.0, max: 1.797e308 };
const MEMORY: Domain = Domain::Int { min: 64, max: i32::MAX as i64, unit: Unit::Kilobytes };
const LEVELS: Domain = Domain::Enum(&[
    "debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error",
]);
const ISOLATION: Domain =
    Domain::Enum(&["serializable", "repeatable read", "read committed", "read uncommitted"]);

pub(crate) const VERSION_SETTING: &str = "postgresql_version";

/// The version that clients see where `postgresql_version` is 15: they parse the leading number.
pub(crate) const SERVER_VERSION: &str = "15.8 (Shanghai 0.4.0)";
pub(crate) const SERVER_VERSION_NUM: &str = "150008";

/// Whether only superusers may change it for a session, because it decides what is logged, traced, checked, queued or limited.
pub fn is_for_superusers(setting: usize) -> bool {
    let name = SPECS[setting].name;
    SPECS[setting].scope == Scope::Limit
        || SPECS[setting].scope == Scope::Session
            && (name.starts_with("log_") && name != "log_parameter_max_length_on_error"
                || FOR_SUPERUSERS.contains(&name)
                || matches!(
                    name,
                    "admission_control"
                        | "deadlock_timeout"
                        | "event_triggers"
                        | "session_replication_role"
                        | "plpgsql.variable_conflict"
                        | "trace_sample_rate"
                        | "trace_interval"
                ))
}

/// The position of a setting that limits a role or a database.
pub fn limit_position(name: &str) -> Option<usize> {
    position(name).filter(|at| SPECS[*at].scope == Scope::Limit)
}

/// Positions of the settings that the session reads on its own way, in `SPECS`.
pub mod at {
    pub const CONSISTENCY: usize = 0;
    pub const CAUSAL_TOKEN: usize = 1;
    pub const LAST_GUARANTEE: usize = 2;
    pub const SEARCH_PATH: usize = 3;
    pub const TIME_ZONE: usize = 4;
    pub const DATE_STYLE: usize = 5;
    pub const INTERVAL_STYLE: usize = 6;
    pub const EXTRA_FLOAT_DIGITS: usize = 7;
    pub const BYTEA_OUTPUT: usize = 8;
    pub const STATEMENT_TIMEOUT: usize = 9;
    pub const LOCK_TIMEOUT: usize = 10;
    pub const DEFAULT_ISOLATION: usize = 11;
    pub const DEFAULT_READ_ONLY: usize = 12;
    pub const TRANSACTION_ISOLATION: usize = 13;
    pub const TRANSACTION_READ_ONLY: usize = 14;
    pub const APPLICATION_NAME: usize = 15;
    pub const CLIENT_MIN_MESSAGES: usize = 16;
    pub const SESSION_AUTHORIZATION: usize = 17;
    pub const ROLE: usize = 18;
    pub const IS_SUPERUSER: usize = 19;
    pub const DEFAULT_DEFERRABLE: usize = 20;
    pub const TRANSACTION_DEFERRABLE: usize = 21;
}

const SPEC_COUNT: usize = OWN.len() + OF_SESSIONS.len() + OF_THE_SERVER.len();

pub static SPECS: &[Spec] = &joined::<SPEC_COUNT>(&[OWN, OF_SESSIONS, OF_THE_SERVER]);

/// Of the names in `SPECS`. A search that compares these first reads a few cache lines, and not the whole list.
static NAME_LENGTHS: [u8; SPEC_COUNT] = {
    let (mut lengths, mut at) = ([0; SPEC_COUNT], 0);
    while at < SPEC_COUNT {
        lengths[at] = SPECS[at].name.len() as u8;
        at += 1;
    }
    lengths
};

const OWN: &[Spec] = &[
    user(
        "consistency",
        "strong",
        Domain::Enum(&["strong", "causal", "eventual"]),
        "Guarantee that reads and writes ask for.",
    ),
    reported(user(
        "causal_token",
        "",
        Domain::CausalToken,
        "What this session has seen; hand it to another session to be seen there.",
    )),
    fixed(
        "last_guarantee",
        "",
        "Shows the last statement's requested and delivered consistency, staleness and replicas.",
    ),
    user(
        "search_path",
        "\"$user\", public",
        Domain::SearchPath,
        "Sets the schema search order for names that are not schema-qualified.",
    ),
    reported(user(
        "TimeZone",
        "UTC",
        Domain::TimeZone,
        "Sets the time zone for displaying and interpreting time stamps.",
    )),
    reported(user(
        "DateStyle",
        "ISO, MDY",
        Domain::DateStyle,
        "Sets the display format for date and time values.",
    )),
    reported(user(
        "IntervalStyle",
        "postgres",
        Domain::Enum(&["postgres", "postgres_verbose", "sql_standard", "iso_8601"]),
        "Sets the display format for interval values.",
    )),
    user(
        "extra_float_digits",
        "1",
        Domain::Int { min: -15, max: 3, unit: Unit::None },
        "Sets the number of digits displayed for floating-point values.",
    ),
    user(
        "bytea_output",
        "hex",
        Domain::Enum(&["escape", "hex"]),
        "Sets the output format for bytea.",
    ),
    user("statement_timeout", "0", MS, "Sets the maximum allowed duration of any statement."),
    user("lock_timeout", "0", MS, "Sets the maximum allowed duration of any wait for a lock."),
    user(
        "default_transaction_isolation",
        "read committed",
        ISOLATION,
        "Sets the transaction isolation level of each new transaction.",
    ),
    user(
        "default_transaction_read_only",
        "off",
        Domain::Bool,
        "Sets the default read-only status of new transactions.",
    ),
    user(
        "transaction_isolation",
        "read committed",
        ISOLATION,
        "Sets the current transaction's isolation level.",
    ),
    user(
        "transaction_read_only",
        "off",
        Domain::Bool,
        "Sets the current transaction's read-only status.",
    ),
    reported(user(
        "application_name",
        "",
        Domain::Text,
        "Sets the application name to be reported in statistics and logs.",
    )),
    user(
        "client_min_messages",
        "notice",
        LEVELS,
        "Sets the message levels that are sent to the client.",
    ),
    reported(fixed("session_authorization", "", "Shows the session user name.")),
    user("role", "none", Domain::Text, "Sets the current role."),
    reported(fixed("is_superuser", "on", "Shows whether the current user is a superuser.")),
    user(
        "default_transaction_deferrable",
        "off",
        Domain::Bool,
        "Sets the default deferrable status of new transactions.",
    ),
    user(
        "transaction_deferrable",
        "off",
        Domain::Bool,
        "Whether to defer a read-only serializable transaction until it can be executed with no possible serialization failures.",
    ),
    reported(user(
        "client_encoding",
        "UTF8",
        Domain::ClientEncoding,
        "Sets the client's character set encoding.",
    )),
    user(
        "postgresql_version",
        "18",
        Domain::Enum(&["15", "18"]),
        "Sets which PostgreSQL a new session is told of, and follows where the two conflict. A cluster founded before release 0.3 has 15.",
    ),
    reported(fixed("server_version", SERVER_VERSION, "Shows the server version.")),
    shown(
        "server_version_num",
        SERVER_VERSION_NUM,
        COUNT,
        "Shows the server version as an integer.",
    ),
    reported(fixed(
        "server_encoding",
        "UTF8",
        "Shows the server (database) character set encoding.",
    )),
    reported(shown(
        "integer_datetimes",
        "on",
        Domain::Bool,
        "Shows whether datetimes are integer based.",
    )),
    reported(unchangeable(
        "standard_conforming_strings",
        "on",
        Domain::Bool,
        "Causes '...' strings to treat backslashes literally.",
    )),
    reported(shown(
        "in_hot_standby",
        "off",
        Domain::Bool,
        "Shows whether hot standby is currently active.",
    )),
    fixed("lc_collate", "C", "Shows the collation order locale."),
    fixed("lc_ctype", "C.UTF-8", "Shows the character classification and case conversion locale."),
    ignored(
        user(
            "lc_messages",
            "C",
            Domain::Text,
            "Sets the language in which messages are displayed.",
        ),
        ONE_LOCALE,
    ),
    ignored(
        user("lc_monetary", "C", Domain::Text, "Sets the locale for formatting monetary amounts."),
        ONE_LOCALE,
    ),
    ignored(
        user("lc_numeric", "C", Domain::Text, "Sets the locale for formatting numbers."),
        ONE_LOCALE,
    ),
    ignored(
        user("lc_time", "C", Domain::Text, "Sets the locale for formatting date and time values."),
        ONE_LOCALE,
    ),
    shown("block_size", "8192", COUNT, "Shows the size of a disk block."),
    shown("max_identifier_length", "63", COUNT, "Shows the maximum identifier length."),
    shown("max_index_keys", "32", COUNT, "Shows the maximum number of index keys."),
    node(
        "max_prepared_transactions",
        "1000",
        Domain::Int { min: 0, max: 262_143, unit: Unit::None },
        "Sets the maximum number of prepared transactions in the cluster. 0 turns PREPARE TRANSACTION off.",
    ),
    shown("max_function_args", "100", COUNT, "Shows the maximum number of function arguments."),
    shown("data_checksums", "on", Domain::Bool, "Shows whether data checksums are turned on."),
    shown(
        "wal_level",
        "logical",
        Domain::Enum(&["logical"]),
        "Shows that logical replication is available.",
    ),
    shown("fsync", "on", Domain::Bool, "Forces synchronization of updates to disk."),
    unused(
        "synchronous_commit",
        "on",
        Domain::Enum(&["on", "remote_apply", "remote_write", "local", "off"]),
        "every commit waits until a majority has synced it",
    ),
    unchangeable(
        "default_tablespace",
        "",
        Domain::Text,
        "Sets the default tablespace to create tables and indexes in.",
    ),
    fixed("temp_tablespaces", "", "Sets the tablespaces for temporary tables."),
    user(
        "default_table_access_method",
        "heap",
        Domain::Enum(&["heap", "shanghai"]),
        "Sets the default table access method.",
    ),
    shown("ssl", "on", Domain::Bool, "Enables SSL connections."),
    shown(
        "password_encryption",
        "scram-sha-256",
        Domain::Enum(&["scram-sha-256"]),
        "Chooses the algorithm for encrypting passwords.",
    ),
    user(
        "idle_in_transaction_session_timeout",
        "0",
        MS,
        "Sets the maximum allowed idle time between queries, when in a transaction.",
    ),
    user(
        "idle_session_timeout",
        "0",
        MS,
        "Sets the maximum allowed idle time between queries, when not in a transaction.",
    ),
    user(
        "transaction_timeout",
        "0",
        MS,
        "Sets the maximum allowed duration of any transaction within a session.",
    ),
    ignored(
        user("tcp_keepalives_idle", "0", SECONDS, "Time between issuing TCP keepalives."),
        OWN_SOCKET,
    ),
    ignored(
        user("tcp_keepalives_interval", "0", SECONDS, "Time between TCP keepalive retransmits."),
        OWN_SOCKET,
    ),
    ignored(
        user("tcp_keepalives_count", "0", COUNT, "Maximum number of TCP keepalive retransmits."),
        OWN_SOCKET,
    ),
    user("check_function_bodies", "on", Domain::Bool, "Checks routine bodies at CREATE time."),
    user(
        "row_security",
        "on",
        Domain::Bool,
        "When off, a query that a policy would filter fails instead.",
    ),
    user(
        "plpgsql.variable_conflict",
        "error",
        Domain::Enum(&["error", "use_variable", "use_column"]),
        "Sets what a name means that is both a PL/pgSQL variable and a column.",
    ),
    user(
        "track_functions",
        "none",
        Domain::Enum(&["none", "pl", "all"]),
        "Counts the calls of functions for pg_stat_user_functions.",
    ),
    user("plpgsql.check_asserts", "on", Domain::Bool, "Checks ASSERT statements."),
    user(
        "default_text_search_config",
        "pg_catalog.english",
        Domain::TextSearchConfig,
        "Sets the text search configuration for calls that name none.",
    ),
    user(
        "hnsw.ef_search",
        "40",
        Domain::Int { min: 1, max: 1000, unit: Unit::None },
        "Sets how thoroughly an hnsw index is searched.",
    ),
    user(
        "hnsw.iterative_scan",
        "off",
        Domain::Enum(&["off", "relaxed_order", "strict_order"]),
        NO_EFFECT,
    ),
    unused(
        "hnsw.max_scan_tuples",
        "20000",
        Domain::Int { min: 1, max: i32::MAX as i64, unit: Unit::None },
        UNTIL_LIMIT,
    ),
    unused("hnsw.scan_mem_multiplier", "1", Domain::Real { min: 1.0, max: 1000.0 }, UNTIL_LIMIT),
    user("ivfflat.probes", "1", LISTS, "Sets how thoroughly an ivfflat index is searched."),
    user("ivfflat.iterative_scan", "off", Domain::Enum(&["off", "relaxed_order"]), NO_EFFECT),
    unused("ivfflat.max_probes", "32768", LISTS, UNTIL_LIMIT),
    user(
        "hypopg.enabled",
        "on",
        Domain::Bool,
        "Lets EXPLAIN see the session's hypothetical indexes, and overlook its hidden ones.",
    ),
    user(
        "unused_index_age",
        "604800",
        SECONDS,
        "Sets how long an index must have gone without a scan before shanghai.index_advice calls it unused.",
    ),
    user(
        "pg_trgm.similarity_threshold",
        "0.3",
        FRACTION,
        "Sets the least similarity that the % operator accepts.",
    ),
    user(
        "pg_trgm.word_similarity_threshold",
        "0.6",
        FRACTION,
        "Sets the least word similarity that its operators accept.",
    ),
    user(
        "pg_trgm.strict_word_similarity_threshold",
        "0.5",
        FRACTION,
        "Sets the least strict word similarity that its operators accept.",
    ),
    user("xmloption", "content", Domain::Enum(&["content", "document"]), "XML data option."),
    user("default_with_oids", "off", Domain::Enum(&["off"]), "Tables have no OIDs."),
    user("escape_string_warning", "on", Domain::Bool, NO_EFFECT),
    ignored(
        user(
            "backslash_quote",
            "safe_encoding",
            Domain::Enum(&["safe_encoding", "on", "off"]),
            "Sets whether \"\\'\" is allowed in string literals.",
        ),
        "it is always allowed in escape strings",
    ),
    ignored(
        user(
            "quote_all_identifiers",
            "off",
            Domain::Bool,
            "When generating SQL fragments, quote all identifiers.",
        ),
        "names are quoted only where they need it",
    ),
    user(
        "session_replication_role",
        "origin",
        Domain::Enum(&["origin", "replica", "local"]),
        "Sets which triggers fire. With replica, ordinary triggers and foreign key checks do not.",
    ),
    unchangeable("array_nulls", "on", Domain::Bool, "Enables input of NULL elements in arrays."),
    unchangeable(
        "lo_compat_privileges",
        "off",
        Domain::Bool,
        "Disables the privilege checks on large objects.",
    ),
    unchangeable("transform_null_equals", "off", Domain::Bool, "Treats expr=NULL as expr IS NULL."),
    user("synchronize_seqscans", "on", Domain::Bool, NO_EFFECT),
    unused("work_mem", "4096", MEMORY, ONE_BUDGET),
    unused("maintenance_work_mem", "65536", MEMORY, ONE_BUDGET),
    user(
        "temp_buffers",
        "1024",
        Domain::Int { min: 0, max: i32::MAX as i64, unit: Unit::Blocks },
        NO_EFFECT,
    ),
    user(
        "effective_cache_size",
        "524288",
        Domain::Int { min: 1, max: i32::MAX as i64, unit: Unit::Blocks },
        NO_EFFECT,
    ),
    user("random_page_cost", "4", COST, NO_EFFECT),
    user("seq_page_cost", "1", COST, NO_EFFECT),
    user("cpu_tuple_cost", "0.01", COST, NO_EFFECT),
    user("default_statistics_target", "100", COUNT, NO_EFFECT),
    user(
        "max_parallel_workers_per_gather",
        "64",
        COUNT,
        "Limits the additional threads of a parallel scan.",
    ),
    user(
        "parallel_setup_cost",
        "10000",
        COST,
        "Sets the estimated cost from which a plan runs in parallel.",
    ),
    user("max_parallel_workers", "8", COUNT, NO_EFFECT),
    user("max_parallel_maintenance_workers", "2", COUNT, NO_EFFECT),
    user("enable_seqscan", "on", Domain::Bool, "Lets the optimizer scan whole tables."),
    user("enable_indexscan", "on", Domain::Bool, "Lets the optimizer use indexes."),
    user("enable_indexonlyscan", "on", Domain::Bool, "Lets index entries stand in for their rows."),
    user("enable_bitmapscan", "on", Domain::Bool, "Lets the optimizer use bitmap scans."),
    user("enable_hashjoin", "on", Domain::Bool, "Lets the optimizer use hash joins."),
    user("enable_mergejoin", "on", Domain::Bool, NO_EFFECT),
    user("enable_nestloop", "on", Domain::Bool, "Lets the optimizer use nested loops."),
    user(
        "enable_sort",
        "on",
        Domain::Bool,
        "Lets the optimizer sort rows that an index could order.",
    ),
    user(
        "enable_hashagg",
        "on",
        Domain::Bool,
        "Lets the optimizer group rows without sorting them.",
    ),
    user("enable_material", "on", Domain::Bool, "Lets a loop keep its inner rows in memory."),
    user("enable_memoize", "on", Domain::Bool, "Lets a correlated subquery remember its results."),
    user("enable_incremental_sort", "on", Domain::Bool, "Lets a sort build on a partial order."),
    user(
        "pg_hint_plan.enable_hint",
        "on",
        Domain::Bool,
        "Lets hints in comments steer the optimizer.",
    ),
    user(
        "pg_hint_plan.parse_messages",
        "log",
        Domain::Enum(&[
            "debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice",
            "warning", "error",
        ]),
        "Sets the level of the message about a syntax error in a hint. Only info, notice and warning are sent.",
    ),
    unused(
        "pg_hint_plan.enable_hint_table",
        "off",
        Domain::Bool,
        "pins take the place of the hint table",
    ),
    user("enable_parallel_append", "on", Domain::Bool, NO_EFFECT),
    user("enable_parallel_hash", "on", Domain::Bool, NO_EFFECT),
    user("force_parallel_mode", "off", Domain::Enum(&["off", "on", "regress"]), NO_EFFECT),
    user("debug_parallel_query", "off", Domain::Enum(&["off", "on", "regress"]), NO_EFFECT),
    user("parallel_leader_participation", "on", Domain::Bool, NO_EFFECT),
    user("parallel_tuple_cost", "0.1", COST, NO_EFFECT),
    user(
        "min_parallel_table_scan_size",
        "1024",
        Domain::Int { min: 0, max: i32::MAX as i64, unit: Unit::Blocks },
        NO_EFFECT,
    ),
    user("hash_mem_multiplier", "2", Domain::Real { min: 1.0, max: 1000.0 }, NO_EFFECT),
    user("jit_above_cost", "100000", Domain::Real { min: -1.0, max: 1.797e308 }, NO_EFFECT),
    user("geqo_threshold", "12", COUNT, NO_EFFECT),
    user("geqo", "on", Domain::Bool, NO_EFFECT),
    unused("jit", "off", Domain::Bool, "there is no JIT compiler"),
    user(
        "join_collapse_limit",
        "8",
        COUNT,
        "With 1, joins run in the order in which they are written.",
    ),
    user("from_collapse_limit", "8", COUNT, NO_EFFECT),
    user(
        "plan_cache_mode",
        "auto",
        Domain::Enum(&["auto", "force_generic_plan", "force_custom_plan"]),
        "With force_generic_plan, EXPLAIN EXECUTE with only NULL arguments shows the plan for unknown values.",
    ),
    user("constraint_exclusion", "partition", Domain::Enum(&["partition", "on", "off"]), NO_EFFECT),
    user("deadlock_timeout", "1000", MS, NO_EFFECT),
    ignored(
        user("log_min_messages", "warning", LEVELS, "Sets the message levels that are logged."),
        ONE_LOG,
    ),
    ignored(
        user("log_statement", "none", Domain::Enum(&["none", "ddl", "mod", "all"]), NO_EFFECT),
        ONE_LOG,
    ),
    user(
        "log_min_duration_statement",
        "-1",
        Domain::Int { min: -1, max: i32::MAX as i64, unit: Unit::Milliseconds },
        "Logs statements that take at least this long, with their guarantee and waits; -1 logs none.",
    ),
    ignored(
        user(
            "track_activities",
            "on",
            Domain::Bool,
            "Collects information about executing commands.",
        ),
        "activity is always tracked",
    ),
    user("default_toast_compression", "lz4", Domain::Enum(&["pglz", "lz4"]), NO_EFFECT),
    user("gin_fuzzy_search_limit", "0", COUNT, NO_EFFECT),
    user(
        "vacuum_cost_delay",
        "0",
        Domain::Int { min: 0, max: i32::MAX as i64, unit: Unit::Milliseconds },
        NO_EFFECT,
    ),
    user(
        "executor",
        "auto",
        Domain::Enum(&["auto", "row", "vectorized"]),
        "Sets which executor runs queries: by estimated size, always row by row, or on DataFusion where it can.",
    ),
    user(
        "column_cache",
        "auto",
        Domain::Enum(&["auto", "on", "off"]),
        "Sets which scans of whole tables use the column cache: those of large tables, all that can, or none.",
    ),
    user(
        "distribution",
        "auto",
        Domain::Enum(&["auto", "on", "off"]),
        "Sets which queries run on the nodes that hold their rows: large ones, all that can, or none.",
    ),
    user(
        "strong_reads",
        "lease",
        Domain::Enum(&["lease", "quorum"]),
        "Sets who confirms that a leader still leads when it answers: its lease, or a majority.",
    ),
    user(
        "locking",
        "pessimistic",
        Domain::Enum(&["pessimistic", "optimistic"]),
        "Sets when REPEATABLE READ and SERIALIZABLE transactions lock rows: in each statement, or at COMMIT.",
    ),
    user(
        "online_schema_changes",
        "on",
        Domain::Bool,
        "Lets writers go on during a schema change. When off, a change locks its tables as in PostgreSQL.",
    ),
    user(
        "online_schema_change_min_size",
        "2048",
        Domain::Int { min: 0, max: 1 << 20, unit: Unit::Kilobytes },
        "Sets the size of its tables below which a schema change locks them at once.",
    ),
    user(
        "max_staleness",
        "0",
        MS,
        "Sets how old a snapshot may be that a causal or eventual statement reads; 0 sets no bound.",
    ),
    user(
        "causal_timeout",
        "5000",
        MS,
        "Sets how long replicas may take to get as far as a causal or bounded read asks for.",
    ),
    user(
        "handoff_copies",
        "1",
        COUNT,
        "Sets on how many other nodes provisional writes are kept before they are acknowledged.",
    ),
    user(
        "transaction_memory",
        "262144",
        MEMORY,
        "Sets the memory a transaction may hold; what it writes beyond goes to disk before its commit.",
    ),
    user(
        "tracing",
        "off",
        Domain::Bool,
        "Traces every statement of the session, for shanghai.last_trace and the collector.",
    ),
    user(
        "trace_sample_rate",
        "0",
        Domain::Real { min: 0.0, max: 1.0 },
        "Sets the share of statements without a traceparent whose traces go to the collector.",
    ),
    user(
        "trace_interval",
        "100",
        MS,
        "Traces a statement for the dashboard each time its executions have taken this long in total; 0 traces none.",
    ),
    node(
        "undrop_retention",
        "86400000",
        Domain::Int { min: 0, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets how long dropped and truncated tables can be brought back. Zero turns that off.",
    ),
    node(
        "gc_retention",
        "600000",
        // Within the bits that a timestamp has for milliseconds.
        Domain::Int { min: 0, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets how long old versions of rows stay readable.",
    ),
    node(
        login::RULES,
        "",
        Domain::Login,
        "Sets how each client logs in, in the format of pg_hba.conf. Empty leaves it to --auth.",
    ),
    node(
        login::MAPS,
        "",
        Domain::Login,
        "Maps the names in certificates and tokens to roles, in the format of pg_ident.conf.",
    ),
    node(
        login::AUTHORITIES,
        "",
        Domain::Login,
        "Sets the authorities of client certificates, and their revocation lists, in PEM.",
    ),
    node(
        "ttl_interval",
        "3600000",
        MS,
        "Sets how often expired rows are deleted. Zero starts no more jobs.",
    ),
    node(
        "backup_destination",
        "",
        Domain::BackupUrl,
        "Sets where continuous backups go. Empty turns them off.",
    ),
    node(
        "backup_interval",
        "60000",
        Domain::Int { min: 1000, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets the time between continuous backups.",
    ),
    node(
        "backup_full_interval",
        "86400000",
        Domain::Int { min: 1000, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets the time between full continuous backups.",
    ),
    node(
        "backup_retention",
        "604800000",
        Domain::Int { min: 0, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets how far back continuous backups stay restorable. Zero keeps all.",
    ),
    node(
        "backup_gc_wait_max",
        "90000000",
        Domain::Int { min: 1000, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets how long garbage collection waits for the next incremental backup, or for a standby.",
    ),
    node(
        "slot_lag_max",
        "86400000",
        Domain::Int { min: 5000, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets how long a replication slot keeps a change that its consumer has not confirmed.",
    ),
    user(
        "wal_sender_timeout",
        "60000",
        MS,
        "Sets how long a change feed waits for a sign of its consumer.",
    ),
    shown(
        "max_replication_slots",
        "100",
        COUNT,
        "Shows the maximum number of replication slots in the cluster.",
    ),
    shown(
        "max_wal_senders",
        "100",
        COUNT,
        "Shows the maximum number of change feeds that run at once.",
    ),
    shown(
        "max_slot_wal_keep_size",
        "-1",
        amount(Unit::Megabytes),
        "Shows that slots have no limit in bytes. They have slot_lag_max.",
    ),
    shown(
        "wal_segment_size",
        "16777216",
        amount(Unit::Bytes),
        "Shows PostgreSQL's default, for its replication clients.",
    ),
    shown(
        "data_directory_mode",
        "0700",
        COUNT,
        "Shows the mode that replication clients give their files.",
    ),
    node(
        "backup_alert_delay",
        "600000",
        Domain::Int { min: 0, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets how late a continuous backup may be before the cluster is degraded.",
    ),
    node(
        "job_time_share",
        "0.25",
        Domain::Real { min: 0.01, max: 1.0 },
        "Sets the share of its time in which a job works while clients are busy.",
    ),
    node(
        "job_bytes_per_second",
        "0",
        Domain::Int { min: 0, max: 1 << 50, unit: Unit::Bytes },
        "Sets how many uncompressed bytes a job moves in a second. Zero is no limit.",
    ),
    node(
        "hold_cluster_version",
        "off",
        Domain::Bool,
        "Keeps the cluster version from rising, so that upgraded nodes can return to the previous release.",
    ),
    node(
        "range_check_interval",
        "86400000",
        Domain::Int { min: 0, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets how often each range compares its replicas. Zero turns that off.",
    ),
    node(
        "range_merge_delay",
        "300000",
        Domain::Int { min: 0, max: i32::MAX as i64, unit: Unit::Milliseconds },
        "Sets how long small neighboring ranges must be cold before they merge. Zero turns merges off.",
    ),
    node(
        "range_requests_max",
        "2500",
        Domain::Int { min: 0, max: i32::MAX as i64, unit: Unit::None },
        "Sets the requests per second at which a range splits by load. Zero turns that off.",
    ),
    node(
        "range_size_max",
        "536870912",
        Domain::Int { min: 1 << 20, max: 1 << 50, unit: Unit::Bytes },
        "Sets the size on disk at which a range splits.",
    ),
    node(
        "replication_factor",
        "3",
        Domain::Enum(catalog::placement::REPLICATION_FACTORS),
        "Sets the number of replicas of a range whose database and table name no other.",
    ),
    node(
        catalog::placement::LEADER_LOCALITIES,
        "",
        Domain::Localities,
        "Sets where the system range is led, and ranges whose database and table name no other place.",
    ),
    node(
        "dead_node_timeout",
        "300000",
        Domain::Int { min: 1000, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets how long a node may be dead before its replicas are replaced.",
    ),
    node(
        "rebalance_replicas",
        "on",
        Domain::Bool,
        "Moves replicas for the sake of locality, disk space and balance. Repairs go on without it.",
    ),
    node(
        "snapshot_bytes_per_second",
        "67108864",
        Domain::Int { min: 64 << 10, max: 1 << 50, unit: Unit::Bytes },
        "Sets how many uncompressed bytes a node sends to new replicas in a second.",
    ),
    node(
        "unavailable_timeout",
        "2000",
        Domain::Int { min: 100, max: i32::MAX as i64, unit: Unit::Milliseconds },
        "Sets how long a statement waits for a range to have a leader.",
    ),
    user(
        "admission_control",
        "on",
        Domain::Bool,
        "Makes the session's new transactions wait for their turn while the node is overloaded.",
    ),
    limit(
        "cpu_weight",
        "100",
        Domain::Int { min: 1, max: 10_000, unit: Unit::None },
        "Sets a role's or database's weight in the division of processor time on a busy node.",
    ),
    limit(
        "query_memory_share",
        "100",
        PERCENT,
        "Sets the percentage of query_memory that a role's or database's statements may hold on each node.",
    ),
    limit(
        "spill_share",
        "100",
        PERCENT,
        "Sets the percentage of a node's space for temporary files that a role's or database's statements may use.",
    ),
    limit(
        "disk_limit",
        "-1",
        Domain::Int { min: -1, max: 1 << 45, unit: Unit::Kilobytes },
        "Limits the size of a database, or of the tables that a role owns. -1 means no limit.",
    ),
    node(
        "write_throttle_threshold",
        "0.75",
        Domain::Real { min: 0.01, max: 100.0 },
        "A leader slows writes above this compaction backlog. At 1, RocksDB itself begins to stall all writes.",
    ),
    node(
        "query_memory",
        "1048576",
        Domain::Int { min: 1024, max: i32::MAX as i64, unit: Unit::Kilobytes },
        "Sets the memory that all running statements of a node share.",
    ),
    node(
        "cache_memory",
        "131072",
        Domain::Int { min: 4096, max: i32::MAX as i64, unit: Unit::Kilobytes },
        "Sets the memory for decompressed blocks of a node's files. A smaller value takes effect as new blocks are read.",
    ),
    node(
        "column_memory",
        "262144",
        Domain::Int { min: 0, max: i32::MAX as i64, unit: Unit::Kilobytes },
        "Sets the memory for the columns that scans have read. 0 turns the column cache off.",
    ),
    node(
        "vector_memory",
        "262144",
        Domain::Int { min: 0, max: i32::MAX as i64, unit: Unit::Kilobytes },
        "Sets the memory for the partitions of vector indexes that were read.",
    ),
    node(
        "max_connections",
        "1000",
        Domain::Int { min: 1, max: 262_143, unit: Unit::None },
        "Sets the maximum number of concurrent connections to a node.",
    ),
    node(
        "superuser_reserved_connections",
        "3",
        Domain::Int { min: 0, max: 262_143, unit: Unit::None },
        "Sets how many of max_connections are reserved for superusers. The default is lower if max_connections is below 9.",
    ),
    node(
        "shutdown_grace_period",
        "5000",
        MS,
        "Sets how long a node still accepts connections after SIGTERM, while /ready fails.",
    ),
    node(
        "shutdown_connection_timeout",
        "30000",
        MS,
        "Sets how long a stopping node waits for pools to give up their connections.",
    ),
    node(
        "shutdown_transaction_timeout",
        "30000",
        MS,
        "Sets how long a stopping node waits for open transactions.",
    ),
    node(
        "require_encryption",
        "off",
        Domain::Bool,
        "Refuses nodes that would store data without an encryption key. A cluster founded with keys defaults to on.",
    ),
    node(
        "privileges",
        "open",
        Domain::Enum(&["open", "enforced"]),
        "Sets whether privileges are checked. A cluster founded with a secret or an initial password defaults to enforced.",
    ),
    node(
        "log_filter",
        // While a peer is silent, openraft warns of it many times a second; membership says it once.
        "info,openraft=error",
        Domain::LogFilter,
        "Sets the least level of log lines, overall and by module.",
    ),
    node(
        "phi_threshold",
        "8",
        Domain::Real { min: 5.0, max: 100.0 },
        "Sets the failure detector's Phi above which a silent node is suspect.",
    ),
    node(
        "probe_log_delay_max",
        "500",
        Domain::Int { min: 1, max: i32::MAX as i64, unit: Unit::Milliseconds },
        "A node whose synced log writes take longer transfers its leaderships.",
    ),
    node(
        "probe_apply_backlog_max",
        "20000",
        Domain::Int { min: 1, max: i32::MAX as i64, unit: Unit::None },
        "A node with more committed log entries left to apply transfers its leaderships.",
    ),
    node(
        "probe_memory_free_min",
        "0.02",
        Domain::Real { min: 0.0, max: 1.0 },
        "A node whose machine has a smaller share of its memory available transfers its leaderships.",
    ),
    node(
        "probe_stalled_share_max",
        "0.5",
        Domain::Real { min: 0.01, max: 1.0 },
        "A node whose process stalls for a greater share of the time transfers its leaderships.",
    ),
    node(
        "health_disk_free_min",
        "0.1",
        Domain::Real { min: 0.0, max: 1.0 },
        "The cluster counts as degraded while a smaller share of a node's disk is free.",
    ),
    node(
        "health_lag_max",
        "10000",
        Domain::Int { min: 1, max: i32::MAX as i64, unit: Unit::Milliseconds },
        "The cluster counts as degraded while a node's replicas lag further behind.",
    ),
    node(
        "health_stall_max",
        "30000",
        Domain::Int { min: 1, max: i32::MAX as i64, unit: Unit::Milliseconds },
        "The cluster counts as degraded while background work has made no progress for longer.",
    ),
    user("event_triggers", "on", Domain::Bool, "Lets event triggers fire."),
    node(
        "edge_away_max",
        "2592000000",
        Domain::Int { min: 1000, max: (1 << 45) - 1, unit: Unit::Milliseconds },
        "Sets how long an edge node may be away before it is overdue, and how long deletions in its tables are remembered.",
    ),
];

/// The position of a setting, by PostgreSQL's case-insensitive names and their old spellings.
pub const fn position(name: &str) -> Option<usize> {
    let name = if name.eq_ignore_ascii_case("time zone") { "TimeZone" } else { name };
    let mut at = 0;
    while at < SPEC_COUNT {
        if NAME_LENGTHS[at] as usize == name.len() && SPECS[at].name.eq_ignore_ascii_case(name) {
            return Some(at);
        }
        at += 1;
    }
    None
}

pub fn unrecognized(name: &str) -> SqlError {
    absent::refusal(absent::Kind::Setting, &name.to_ascii_lowercase()).unwrap_or_else(|| {
        SqlError::new("42704", format!("unrecognized configuration parameter \"{name}\""))
    })
}

pub fn not_changeable(name: &str) -> SqlError {
    let error = SqlError::new("55P02", format!("parameter \"{name}\" cannot be changed"));
    match position(name).map(|at| SPECS[at].scope) {
        Some(Scope::Node) => error.with_hint("It holds for whole nodes: use ALTER SYSTEM SET."),
        Some(Scope::Limit) => error.with_hint(
            "It holds for all sessions of a role or a database: use ALTER ROLE ... SET or ALTER DATABASE ... SET.",
        ),
        _ if name == VERSION_SETTING => error.with_hint(
            "A session keeps its version. Set it for the cluster, a database, a role or a connection.",
        ),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_named_positions_are_right() {
        for (at, name) in [
            (at::CONSISTENCY, "consistency"),
            (at::CAUSAL_TOKEN, "causal_token"),
            (at::LAST_GUARANTEE, "last_guarantee"),
            (at::SEARCH_PATH, "search_path"),
            (at::TIME_ZONE, "timezone"),
            (at::DATE_STYLE, "datestyle"),
            (at::INTERVAL_STYLE, "intervalstyle"),
            (at::EXTRA_FLOAT_DIGITS, "extra_float_digits"),
            (at::BYTEA_OUTPUT, "bytea_output"),
            (at::STATEMENT_TIMEOUT, "statement_timeout"),
            (at::LOCK_TIMEOUT, "lock_timeout"),
            (at::DEFAULT_ISOLATION, "default_transaction_isolation"),
            (at::DEFAULT_READ_ONLY, "default_transaction_read_only"),
            (at::TRANSACTION_ISOLATION, "transaction_isolation"),
            (at::TRANSACTION_READ_ONLY, "transaction_read_only"),
            (at::APPLICATION_NAME, "application_name"),
            (at::CLIENT_MIN_MESSAGES, "client_min_messages"),
            (at::SESSION_AUTHORIZATION, "session_authorization"),
            (at::ROLE, "role"),
            (at::IS_SUPERUSER, "is_superuser"),
            (at::DEFAULT_DEFERRABLE, "default_transaction_deferrable"),
            (at::TRANSACTION_DEFERRABLE, "transaction_deferrable"),
        ] {
            assert_eq!(position(name), Some(at), "{name}");
        }
    }
}
