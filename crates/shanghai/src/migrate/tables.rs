//! Lists of relations. The servers disagree on which names need quotes, so names go between them unquoted.

use anyhow::Result;
use pgstream::{Client, TextRow, identifier};
use std::collections::BTreeSet;

/// FROM and the start of WHERE. The conditions below are on its `c`.
pub(super) const USER_RELATIONS: &str = "pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'";
/// A table whose rows are moved.
pub(super) const IS_MOVED: &str = "relkind = 'r' AND relpersistence = 'p'";
/// FROM and WHERE for the columns of `c`.
pub(super) const COLUMNS: &str =
    "pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped";
/// A subquery of each type `whole` with each type `part` that it directly consists of.
pub(super) const TYPE_PARTS: &str = "(SELECT oid, greatest(typbasetype, typelem) FROM pg_type
    UNION ALL SELECT t.oid, atttypid FROM pg_type t JOIN pg_attribute ON attrelid = typrelid AND attnum > 0) parts (whole, part)";
const IDENTITY_INDEX: &str = "pg_index WHERE indrelid = c.oid AND indimmediate AND indisvalid
    AND (indisreplident AND relreplident = 'i' OR indisprimary AND relreplident = 'd')";

/// Its `Display` is for messages.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Table {
    pub schema: String,
    pub name: String,
}

impl Table {
    /// From a row that begins with `nspname, relname`.
    pub fn of(row: &TextRow) -> Self {
        Self { schema: row.text(0).to_owned(), name: row.text(1).to_owned() }
    }

    pub fn sql(&self) -> String {
        format!("{}.{}", identifier(&self.schema), identifier(&self.name))
    }
}

impl std::fmt::Display for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.schema, self.name)
    }
}

pub(super) async fn tables_where(server: &mut Client, condition: &str) -> Result<BTreeSet<Table>> {
    let sql = format!("SELECT nspname, relname FROM {USER_RELATIONS} AND ({condition})");
    Ok(server.query(&sql).await?.iter().map(Table::of).collect())
}

pub(super) fn is_published_by(publication: &str) -> String {
    format!(
        "{IS_MOVED} AND (EXISTS (SELECT FROM pg_publication WHERE pubname = '{publication}' AND puballtables)
         OR c.oid IN (SELECT prrelid FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname = '{publication}'))"
    )
}

pub(super) fn is_subscribed_by(subscription: &str) -> String {
    format!(
        "c.oid IN (SELECT srrelid FROM pg_subscription_rel JOIN pg_subscription s ON s.oid = srsubid WHERE subname = '{subscription}')"
    )
}

/// Once it is published, such a table refuses UPDATE and DELETE.
pub(super) fn lacks_identity() -> String {
    format!("relreplident <> 'f' AND NOT EXISTS (SELECT FROM {IDENTITY_INDEX})")
}

/// The OID of the table's identity index, if DROP INDEX CONCURRENTLY could remove it, and REPLICA IDENTITY FULL would work instead.
pub(super) fn droppable_identity() -> String {
    format!(
        "(SELECT indexrelid FROM {IDENTITY_INDEX}
         AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid AND contype IN ('p', 'u'))
         AND NOT EXISTS (SELECT FROM {COLUMNS} AND attgenerated <> '' AND current_setting('server_version_num')::int >= 180000))"
    )
}

/// Generated columns are not sent. Under REPLICA IDENTITY FULL only PostgreSQL 18 minds that.
pub(super) fn has_generated_identity() -> String {
    format!(
        "EXISTS (SELECT FROM {COLUMNS} AND attgenerated <> ''
         AND coalesce((SELECT bool_or(attnum = ANY (indkey)) FROM {IDENTITY_INDEX}), current_setting('server_version_num')::int >= 180000))"
    )
}
