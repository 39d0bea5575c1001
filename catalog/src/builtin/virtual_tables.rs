//! System relations: `pg_catalog`, `information_schema` and `shanghai`, computed when read.
//!
//! Their names, OIDs and columns are in `definitions.txt` (one line per relation: schema, name,
//! OID, relkind, columns with types), the same in every database. Kind `f` is a function without
//! arguments, which only FROM can call. A relation without a function
//! for its rows is empty. That is the truth for most, since there are no foreign tables,
//! event triggers, ...; the others are listed in `UNFILLED`, and reading one warns the client.
//!
//! Those definitions follow PostgreSQL 15. `definitions_18.txt` repeats the relations that have other columns in 18. Names and
//! OIDs resolve to the former, and [`VirtualTable::at`] gives the latter.
//!
//! ```text
//! context.rs              what rows need to know beyond the catalog: sessions, settings, functions
//! row.rs                  builds a row by column names              lookup.rs  reads by a key
//! operators.rs            pg_operator, pg_cast
//! types.rs                pg_type
//! defined_types.rs        the types that the catalog defines, pg_enum
//! extensions.rs           pg_extension and what is available        depend.rs  pg_depend
//! relations.rs            pg_class, pg_attribute, pg_attrdef, pg_index, ...
//! cluster.rs              pg_database, pg_roles, ..., pg_settings, pg_stat_activity, shanghai.*
//! activity.rs             pg_stat_statements, pg_stat_database, pg_stat_*_tables, shanghai.last_trace
//! operations.rs           shanghai.jobs, shanghai.versions, shanghai.encryption_keys, shanghai.check_ranges()
//! programs.rs             pg_am, pg_opclass                         text_search.rs  pg_ts_*
//! families.rs             pg_opfamily, pg_amop                      shared_depend.rs  pg_shdepend
//! routines.rs             pg_proc, pg_aggregate, pg_language
//! triggers.rs             pg_trigger                                policies.rs  pg_policy
//! partitions.rs           pg_partitioned_table, pg_inherits         constraints.rs  pg_constraint
//! collations.rs           pg_collation                              not_null.rs  NOT NULL in pg_constraint
//! memberships.rs          pg_auth_members
//! publications.rs         pg_publication*                           feeds.rs  slots and subscriptions
//! listings.rs             pg_tables, pg_views, pg_indexes, pg_sequences, pg_timezone_*
//! statistics.rs           pg_stats, pg_statistic_ext
//! privileges.rs           ACL columns, pg_default_acl, the standard's views of grants
//! information_schema.rs
//! ```

mod activity;
mod cluster;
mod collations;
mod constraints;
mod context;
mod defined_types;
mod depend;
mod extensions;
mod families;
mod feeds;
mod information_schema;
mod listings;
mod lookup;
mod memberships;
pub(crate) mod not_null;
mod operations;
mod operators;
pub mod partitions;
pub(crate) mod policies;
mod privileges;
mod programs;
mod publications;
mod relations;
mod routines;
mod row;
mod shared_depend;
mod statistics;
mod text_search;
mod triggers;
pub mod type_comments;
pub mod types;

pub use activity::{
    DatabaseUsage, PreparedTransactionInfo, RelationUsage, SpanInfo, StatementInfo, StatementsInfo,
    TimesInfo, UsageInfo,
};
pub use constraints::constraint_row;
pub use context::{
    ConflictInfo, CursorInfo, EventInfo, FunctionInfo, LockInfo, NodeInfo, PreparedInfo,
    ProvisionalInfo, RangeInfo, SessionInfo, SettingInfo, VirtualContext,
};
pub(crate) use families::describe_family;
pub use lookup::Sought;
pub use operations::{JobInfo, KeyUsage, RangeCheckInfo, VersionInfo};
pub use operators::{CastInfo, OperatorInfo};
pub(crate) use programs::{class_schema, has_btree_class};
pub use programs::{is_default_operator_class, operator_class_accepts};
pub use publications::column_numbers;
pub(crate) use relations::view_of_rule;
pub use routines::LANGUAGES;

use crate::Oid;
use crate::snapshot::Catalog;
use datum::{Datum, PgVersion, SqlType};
use std::collections::HashMap;
use std::sync::LazyLock;

/// Stands for a statement of another role.
pub const HIDDEN_TEXT: &str = "<insufficient privilege>";

/// OIDs of the catalogs that list objects: pg_description.classoid and the like.
pub mod class {
    use crate::Oid;

    pub const DEFAULT_ACL: Oid = 826;
    pub const TYPE: Oid = 1247;
    pub const ATTRIBUTE: Oid = 1249;
    pub const PROC: Oid = 1255;
    pub const RELATION: Oid = 1259;
    pub const AUTHID: Oid = 1260;
    pub const AUTH_MEMBERS: Oid = 1261;
    pub const DATABASE: Oid = 1262;
    pub const ATTRDEF: Oid = 2604;
    pub const CAST: Oid = 2605;
    pub const CONSTRAINT: Oid = 2606;
    pub const NAMESPACE: Oid = 2615;
    pub const OPCLASS: Oid = 2616;
    pub const OPERATOR: Oid = 2617;
    pub const REWRITE: Oid = 2618;
    pub const TRIGGER: Oid = 2620;
    pub const OPFAMILY: Oid = 2753;
    pub const EXTENSION: Oid = 3079;
    pub const POLICY: Oid = 3256;
    pub const STATISTICS: Oid = 3381;
    pub const COLLATION: Oid = 3456;
    pub const PUBLICATION: Oid = 6104;
}

/// The schemas that exist in every database and hold nothing stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SystemSchema {
    PgCatalog,
    PgToast,
    InformationSchema,
    Shanghai,
}

impl SystemSchema {
    pub const ALL: [SystemSchema; 4] = [
        SystemSchema::PgToast,
        SystemSchema::PgCatalog,
        SystemSchema::InformationSchema,
        SystemSchema::Shanghai,
    ];

    /// The catalogs leave out `shanghai` and its relations. Tools know only PostgreSQL's system schemas, and would dump or
    /// migrate any other.
    pub fn listed() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|schema| *schema != Self::Shanghai)
    }

    pub fn name(self) -> &'static str {
        match self {
            SystemSchema::PgCatalog => "pg_catalog",
            SystemSchema::PgToast => "pg_toast",
            SystemSchema::InformationSchema => "information_schema",
            SystemSchema::Shanghai => "shanghai",
        }
    }

    pub fn oid(self) -> Oid {
        match self {
            SystemSchema::PgCatalog => 11,
            SystemSchema::PgToast => 99,
            SystemSchema::InformationSchema => 13_000,
            SystemSchema::Shanghai => 13_900,
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|s| s.name() == name)
    }

    pub fn by_oid(oid: Oid) -> Option<Self> {
        Self::ALL.into_iter().find(|s| s.oid() == oid)
    }
}

/// Relations that are empty although what they describe exists.
const UNFILLED: &[&str] = &[
    "pg_amproc",
    "pg_stat_io",
    "pg_stat_slru",
    "pg_stat_ssl",
    "pg_stat_sys_tables",
    "pg_stat_wal",
    "pg_statio_sys_tables",
];

/// A system relation.
pub struct VirtualTable {
    pub oid: Oid,
    pub schema: SystemSchema,
    pub name: &'static str,
    pub is_view: bool,
    /// The first version that has these columns.
    pub version: PgVersion,
    pub columns: Vec<VirtualColumn>,
    rows: fn(&VirtualTable, &Catalog, &VirtualContext) -> Vec<Vec<Datum>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VirtualColumn {
    pub name: &'static str,
    pub ty: SqlType,
}

impl VirtualTable {
    /// The same relation with the columns of `version`.
    pub fn at(&'static self, version: PgVersion) -> &'static VirtualTable {
        match version {
            PgVersion::V15 => by_oid(self.oid),
            PgVersion::V18 => TABLES.changed_in_18.get(&self.oid),
        }
        .unwrap_or(self)
    }

    pub fn columns(&self) -> &[VirtualColumn] {
        &self.columns
    }

    pub fn column_index(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|c| c.name == name)
    }

    /// Whether it lacks the rows that it should have.
    pub fn is_unfilled(&self) -> bool {
        UNFILLED.contains(&self.name)
    }

    /// Whether it shows only how objects are defined, so that an older catalog may supply its rows. Passwords, values of
    /// tables and the state of the cluster follow the current privileges.
    pub fn lists_definitions(&self) -> bool {
        const LISTINGS: [&str; 6] =
            ["pg_indexes", "pg_matviews", "pg_policies", "pg_roles", "pg_tables", "pg_views"];
        match self.schema {
            SystemSchema::InformationSchema => true,
            SystemSchema::PgCatalog if self.is_view => LISTINGS.contains(&self.name),
            SystemSchema::PgCatalog => self.name != "pg_authid",
            SystemSchema::PgToast | SystemSchema::Shanghai => false,
        }
    }

    /// The rows that `context` seeks, each as wide as `columns`.
    pub fn rows(&self, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
        // A role may use the row type of a table that it cannot read, and a routine may take or return it.
        let hides_relations = self.schema == SystemSchema::InformationSchema
            && !matches!(
                self.name,
                "routines" | "parameters" | "udt_privileges" | "role_udt_grants"
            );
        let mut rows = match hides_relations && !context.rights.is_unrestricted() {
            true => (self.rows)(self, &privileges::accessible(catalog, context), context),
            false => (self.rows)(self, catalog, context),
        };
        context.sought.iter().for_each(|sought| rows.retain(|row| sought.has_key_of(row)));
        rows
    }
}

/// A system relation by name. `schema` without one: `pg_catalog`.
pub fn lookup(schema: &str, name: &str) -> Option<&'static VirtualTable> {
    let schema = SystemSchema::named(schema)?;
    TABLES.by_name.get(&(schema, name)).map(|at| &TABLES.all[*at])
}

/// The rows of `FROM schema.name()`.
pub fn function(schema: &str, name: &str) -> Option<&'static VirtualTable> {
    TABLES
        .functions
        .iter()
        .find(|function| function.schema.name() == schema && function.name == name)
}

pub fn by_oid(oid: Oid) -> Option<&'static VirtualTable> {
    TABLES.by_oid.get(&oid).map(|at| &TABLES.all[*at])
}

/// The system relations that the catalogs list.
pub fn listed() -> impl Iterator<Item = &'static VirtualTable> {
    all().iter().filter(|table| SystemSchema::listed().any(|schema| schema == table.schema))
}

/// Every system relation.
pub fn all() -> &'static [VirtualTable] {
    &TABLES.all
}

struct Tables {
    all: Vec<VirtualTable>,
    functions: Vec<VirtualTable>,
    by_name: HashMap<(SystemSchema, &'static str), usize>,
    by_oid: HashMap<Oid, usize>,
    changed_in_18: HashMap<Oid, VirtualTable>,
}

static TABLES: LazyLock<Tables> = LazyLock::new(|| {
    let is_function = |line: &&str| line.split(' ').nth(3) == Some("f");
    let lines = include_str!("definitions.txt").lines();
    let functions = lines.clone().filter(is_function).map(define).collect();
    let all: Vec<VirtualTable> = lines.filter(|line| !is_function(line)).map(define).collect();
    let by_name = all.iter().enumerate().map(|(at, t)| ((t.schema, t.name), at)).collect();
    let by_oid = all.iter().enumerate().map(|(at, t)| (t.oid, at)).collect();
    let changed = include_str!("definitions_18.txt").lines().map(define);
    let changed_in_18 =
        changed.map(|t| (t.oid, VirtualTable { version: PgVersion::V18, ..t })).collect();
    Tables { all, functions, by_name, by_oid, changed_in_18 }
});

fn define(line: &'static str) -> VirtualTable {
    let mut words = line.split(' ');
    let mut word = || words.next().expect("a definition has schema, name, OID and kind");
    let schema = SystemSchema::named(word()).expect("a definition names a system schema");
    let name = word();
    let oid = word().parse().expect("a definition's OID is a number");
    let is_view = word() == "v";
    let columns = words.map(|column| {
        let (name, ty) = column.split_once(':').expect("a column has a name and a type");
        let ty = SqlType::from_name(ty).unwrap_or(SqlType::Text);
        VirtualColumn { name, ty }
    });
    let columns = columns.collect();
    let rows = rows_of(schema, name);
    VirtualTable { oid, schema, name, is_view, version: PgVersion::V15, columns, rows }
}

type Rows = fn(&VirtualTable, &Catalog, &VirtualContext) -> Vec<Vec<Datum>>;

fn rows_of(schema: SystemSchema, name: &str) -> Rows {
    match schema {
        SystemSchema::PgCatalog => relations::rows_of(name)
            .or_else(|| cluster::rows_of(name))
            .or_else(|| activity::rows_of(name))
            .or_else(|| programs::rows_of(name))
            .or_else(|| operators::rows_of(name))
            .or_else(|| routines::rows_of(name))
            .or_else(|| triggers::rows_of(name))
            .or_else(|| policies::rows_of(name))
            .or_else(|| publications::rows_of(name))
            .or_else(|| partitions::rows_of(name))
            .or_else(|| text_search::rows_of(name))
            .or_else(|| defined_types::rows_of(name))
            .or_else(|| extensions::rows_of(name))
            .or_else(|| listings::rows_of(name))
            .or_else(|| privileges::rows_of(name))
            .or_else(|| (name == "pg_stats").then_some(statistics::pg_stats as Rows))
            .or_else(|| (name == "pg_statistic_ext").then_some(statistics::objects as Rows))
            .or_else(|| (name == "pg_type").then_some(types::rows as Rows)),
        SystemSchema::InformationSchema => information_schema::rows_of(name)
            .or_else(|| triggers::rows_of(name))
            .or_else(|| privileges::rows_of(name)),
        SystemSchema::Shanghai => cluster::shanghai_rows_of(name),
        SystemSchema::PgToast => None,
    }
    .or_else(|| feeds::of_slots(name).or(feeds::of_subscriptions(name)))
    .unwrap_or(|_, _, _| Vec::new())
}
