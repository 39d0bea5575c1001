//! System relations: `pg_catalog`, `information_schema` and `shanghai`. The crate `system_tables` computes their rows.
//!
//! Their names, OIDs and columns are in `definitions.txt` (one line per relation: schema, name,
//! OID, relkind, columns with types), the same in every database. Kind `f` is a function without
//! arguments, which only FROM can call. A relation without a function
//! for its rows is empty. That is the truth for most, since there are no foreign tables,
//! rules, ...; the others are listed in `UNFILLED`, and reading one warns the client.
//!
//! Those definitions follow PostgreSQL 15. `definitions_18.txt` repeats the relations that have other columns in 18. Names and
//! OIDs resolve to the former, and [`VirtualTable::at`] gives the latter.

use crate::{Oid, SystemSchema};
use datum::{PgVersion, SqlType};
use std::collections::HashMap;
use std::sync::LazyLock;

/// Relations that are empty although what they describe exists.
const UNFILLED: &[&str] = &[
    "pg_amproc",
    "pg_stat_io",
    "pg_stat_slru",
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
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VirtualColumn {
    pub name: &'static str,
    pub ty: SqlType,
}

/// By relation, best first.
const KEYS: [(&str, &[&str]); 26] = [
    ("columns", &["table_name"]),
    ("key_column_usage", &["table_name"]),
    ("pg_attrdef", &["adrelid"]),
    ("pg_attribute", &["attrelid"]),
    ("pg_class", &["oid", "relname"]),
    ("pg_collation", &["oid", "collname"]),
    ("pg_constraint", &["conrelid", "confrelid", "contypid"]),
    ("pg_depend", &["refobjid", "objid"]),
    ("pg_description", &["objoid"]),
    ("pg_enum", &["enumtypid"]),
    ("pg_index", &["indexrelid", "indrelid"]),
    ("pg_indexes", &["indexname", "tablename"]),
    ("pg_largeobject", &["loid"]),
    ("pg_largeobject_metadata", &["oid"]),
    ("pg_inherits", &["inhrelid"]),
    ("pg_partitioned_table", &["partrelid"]),
    ("pg_policy", &["polrelid"]),
    ("pg_proc", &["oid", "proname"]),
    ("pg_rewrite", &["ev_class"]),
    ("pg_sequence", &["seqrelid"]),
    ("pg_tables", &["tablename"]),
    ("pg_trigger", &["tgrelid"]),
    ("pg_type", &["oid", "typname", "typrelid"]),
    ("pg_views", &["viewname"]),
    ("table_constraints", &["table_name"]),
    ("tables", &["table_name"]),
];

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

    /// The ordinals of the columns by which its rows can be looked up, best first.
    pub fn keys(&self) -> impl Iterator<Item = usize> {
        let names = KEYS.iter().filter(|(name, _)| *name == self.name).flat_map(|(_, keys)| *keys);
        names.filter_map(|name| self.column_index(name))
    }
}

/// A system relation by name. `schema` without one: `pg_catalog`.
pub fn lookup(schema: &str, name: &str) -> Option<&'static VirtualTable> {
    let schema = SystemSchema::named(schema)?;
    TABLES.by_name.get(&(schema, name)).map(|at| &TABLES.all[*at])
}

/// The relation of `FROM schema.name()`.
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
    VirtualTable { oid, schema, name, is_view, version: PgVersion::V15, columns }
}
