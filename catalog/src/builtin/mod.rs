//! What every cluster has without storing it, and the fixed OIDs of what a new cluster stores.

pub mod btree_classes;
pub mod roles;
pub mod types;
pub mod virtual_tables;

use crate::Oid;

/// No column of a table can have one of these names.
pub const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "cmax", "xmax", "cmin", "xmin", "ctid"];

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
    pub const LARGE_OBJECT: Oid = 2613;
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
    pub const EVENT_TRIGGER: Oid = 3466;
    pub const TS_DICT: Oid = 3600;
    pub const TS_CONFIG: Oid = 3602;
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

/// Role `shanghai`, the superuser that owns what nobody else does (PostgreSQL's OID for it).
pub const BOOTSTRAP_ROLE: Oid = 10;
pub const TEMPLATE1_DATABASE: Oid = 1;
pub const TEMPLATE0_DATABASE: Oid = 4;
pub const POSTGRES_DATABASE: Oid = 5;
pub const SHANGHAI_DATABASE: Oid = 6;
/// Schema `public` of database `shanghai`; the other databases' follow.
pub const PUBLIC_SCHEMA: Oid = 2200;
