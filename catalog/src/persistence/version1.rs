//! The layout of catalog records of version 1. **Never edit these types.**
//!
//! Version 1 is postcard, so the order and the types of fields and variants are the format. Their
//! names matter too: a record is re-encoded as version 2 under these names, and the current
//! descriptor reads that. This file imports no current type, so descriptors can change without it.

use core_domain::record::{self, RecordError};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt::Display;

/// Re-encodes a version 1 record as version 2. `kind` is the part of its key that follows
/// `/system/catalog/`.
pub(super) fn upgrade<'a>(
    kind: &str,
    name: impl Display,
    bytes: &'a [u8],
) -> Result<Cow<'a, [u8]>, RecordError> {
    match kind {
        "database" => record::upgrade::<Database>(name, bytes),
        "schema" => record::upgrade::<Schema>(name, bytes),
        "role" => record::upgrade::<Role>(name, bytes),
        "table" => record::upgrade::<Table>(name, bytes),
        "view" => record::upgrade::<View>(name, bytes),
        "sequence" => record::upgrade::<Sequence>(name, bytes),
        "comment" => record::upgrade::<String>(name, bytes),
        "setting" => record::upgrade::<Vec<(String, String)>>(name, bytes),
        // Any other kind was introduced after version 1.
        _ => Ok(Cow::Borrowed(bytes)),
    }
}

type Oid = u32;
type ColumnId = u16;
/// The type's OID and its modifier.
type ColumnType = (u32, i32);

#[derive(Serialize, Deserialize)]
struct Database {
    oid: Oid,
    name: String,
    owner: Oid,
    group: u32,
    is_template: bool,
    allow_connections: bool,
    connection_limit: i32,
}

#[derive(Serialize, Deserialize)]
struct Schema {
    oid: Oid,
    database: Oid,
    name: String,
    owner: Oid,
}

#[derive(Serialize, Deserialize)]
struct Role {
    oid: Oid,
    name: String,
    superuser: bool,
    inherit: bool,
    create_role: bool,
    create_db: bool,
    login: bool,
    replication: bool,
    bypass_rls: bool,
    connection_limit: i32,
    password: Option<String>,
    valid_until: Option<i64>,
    member_of: Vec<RoleMembership>,
}

#[derive(Serialize, Deserialize)]
struct RoleMembership {
    role: Oid,
    admin_option: bool,
    grantor: Oid,
}

#[derive(Serialize, Deserialize)]
struct Sequence {
    oid: Oid,
    database: Oid,
    schema: Oid,
    name: String,
    owner: Oid,
    type_oid: Oid,
    start: i64,
    increment: i64,
    min: i64,
    max: i64,
    cache: i64,
    cycle: bool,
    owned_by: Option<(Oid, ColumnId)>,
}

#[derive(Serialize, Deserialize)]
struct View {
    oid: Oid,
    database: Oid,
    schema: Oid,
    name: String,
    owner: Oid,
    columns: Vec<ViewColumn>,
    definition: String,
    search_path: Vec<String>,
    dependencies: Vec<Dependency>,
    version: u64,
}

#[derive(Serialize, Deserialize)]
struct ViewColumn {
    name: String,
    ty: ColumnType,
}

#[derive(Serialize, Deserialize)]
struct Dependency {
    relation: Oid,
    columns: Vec<ColumnId>,
}

#[derive(Serialize, Deserialize)]
struct Table {
    oid: Oid,
    database: Oid,
    schema: Oid,
    name: String,
    owner: Oid,
    id: TableId,
    columns: Vec<Column>,
    next_column: ColumnId,
    next_index: u32,
    indexes: Vec<Index>,
    constraints: Vec<Constraint>,
    options: Vec<(String, String)>,
    version: u64,
}

#[derive(Serialize, Deserialize)]
struct TableId {
    group: u32,
    number: u32,
}

#[derive(Serialize, Deserialize)]
struct Column {
    id: ColumnId,
    name: String,
    ty: ColumnType,
    not_null: bool,
    default: Option<String>,
    #[serde(with = "record::optional_bytes")]
    missing: Option<Vec<u8>>,
    generated: Option<Generated>,
    identity: Option<Identity>,
    default_sequences: Vec<Oid>,
    collation: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Generated {
    sql: String,
    uses: Vec<ColumnId>,
}

#[derive(Serialize, Deserialize)]
struct Identity {
    always: bool,
    sequence: Oid,
}

#[derive(Serialize, Deserialize)]
struct Index {
    oid: Oid,
    id: u32,
    name: String,
    unique: bool,
    primary: bool,
    nulls_not_distinct: bool,
    columns: Vec<IndexColumn>,
    include: Vec<ColumnId>,
    predicate: Option<String>,
    method: String,
    state: IndexState,
}

#[derive(Serialize, Deserialize)]
struct IndexColumn {
    column: ColumnId,
    descending: bool,
    nulls_first: bool,
}

#[derive(Serialize, Deserialize)]
enum IndexState {
    DeleteOnly,
    WriteOnly,
    Public,
}

#[derive(Serialize, Deserialize)]
struct Constraint {
    oid: Oid,
    name: String,
    kind: ConstraintKind,
    validated: bool,
    deferrable: bool,
    initially_deferred: bool,
}

#[derive(Serialize, Deserialize)]
enum ConstraintKind {
    PrimaryKey { index: Oid },
    Unique { index: Oid },
    Check(Check),
    ForeignKey(ForeignKey),
}

#[derive(Serialize, Deserialize)]
struct Check {
    sql: String,
    columns: Vec<ColumnId>,
}

#[derive(Serialize, Deserialize)]
struct ForeignKey {
    columns: Vec<ColumnId>,
    referenced_table: Oid,
    referenced_columns: Vec<ColumnId>,
    referenced_index: Oid,
    on_delete: ForeignKeyAction,
    on_update: ForeignKeyAction,
    match_type: ForeignKeyMatch,
}

#[derive(Serialize, Deserialize)]
enum ForeignKeyAction {
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

#[derive(Serialize, Deserialize)]
enum ForeignKeyMatch {
    Simple,
    Full,
}
