//! The options by which a table's rows expire. Their names are CockroachDB's.

use crate::BoundSql;
use crate::definitions::Printer;
use crate::deparse::Names;
use crate::options::boolean;
use crate::temporary::is_temporary;
use crate::{Catalog, CatalogError, ForeignKeyAction, Oid, Result, TableDescriptor};
use datum::{DateOrder, DateStyle, DateStyleFormat, TypeContext};
use std::collections::BTreeSet;
use std::sync::Arc;

pub const EXPRESSION: &str = "ttl_expiration_expression";
pub(crate) const PAUSE: &str = "ttl_pause";

pub(crate) fn is_option(name: &str) -> bool {
    name == EXPRESSION || name == PAUSE
}

impl TableDescriptor {
    /// The expression for the time at which a row expires.
    pub fn expiration(&self) -> Option<&BoundSql> {
        self.options.expiration.as_ref()
    }

    /// The expression for `reloptions`, and so for dumps. Format 8 stored it as typed, perhaps with dates such as
    /// `'12/01/2020'`. Those are spelled out, since a dump may be loaded under another date style.
    pub fn dumped_expiration(&self, catalog: &Catalog, printer: Option<Printer>) -> Option<String> {
        let sql = self.expiration()?;
        let readings = [DateOrder::Mdy, DateOrder::Dmy, DateOrder::Ymd].map(|order| {
            let date_style = DateStyle { format: DateStyleFormat::Iso, order };
            let types = TypeContext { date_style, ..TypeContext::default() };
            let names = Names { printer, types: Some(&types), ..Names::qualifying(self.database) };
            names.over_row(catalog, Some(self), sql, false)
        });
        let [by_job, others @ ..] = readings;
        Some(if others.iter().all(|own| *own == by_job) { sql.to_string() } else { by_job })
    }

    /// Whether its expired rows are to be deleted now.
    pub fn expires_rows(&self) -> bool {
        self.expiration().is_some()
            && !self
                .options
                .iter()
                .any(|(name, value)| name == PAUSE && boolean(value) == Some(true))
    }

    pub fn has_expiry_options(&self) -> bool {
        self.options.texts().any(|(name, _)| is_option(name))
    }

    pub(crate) fn pause_expiry(&mut self) {
        self.options.plain.retain(|(name, _)| name != PAUSE);
        self.options.plain.push((PAUSE.to_owned(), "true".to_owned()));
    }
}

impl Catalog {
    /// Whether expiry can have deleted rows of the table, also through cascading foreign keys. It may be paused by now.
    pub fn loses_rows_to_expiry(&self, table: Oid) -> bool {
        let (mut seen, mut open) = (BTreeSet::from([table]), vec![table]);
        while let Some(table) = open.pop() {
            for own in self.sharing_rows_with(table) {
                if own.expiration().is_some() {
                    return true;
                }
                let cascading = own
                    .foreign_keys()
                    .filter(|(_, key)| key.on_delete == ForeignKeyAction::Cascade);
                open.extend(
                    cascading.map(|(_, key)| key.referenced_table).filter(|oid| seen.insert(*oid)),
                );
            }
        }
        false
    }

    /// Whether a foreign key changes other rows when one of the table is deleted.
    pub fn has_delete_actions(&self, table: Oid) -> bool {
        let mut keys = self.sharing_rows_with(table).flat_map(|own| self.referenced_by(own.oid));
        keys.any(|(_, _, key)| {
            !matches!(key.on_delete, ForeignKeyAction::NoAction | ForeignKeyAction::Restrict)
        })
    }

    fn sharing_rows_with(&self, table: Oid) -> impl Iterator<Item = &Arc<TableDescriptor>> {
        self.ancestors(table).chain(self.partition_tree(table))
    }
}

/// # Errors
/// 0A000 for a table that no job can delete from.
pub(crate) fn check(table: &TableDescriptor) -> Result<()> {
    if table.has_expiry_options() && (is_temporary(table.oid) || table.materialized.is_some()) {
        return Err(CatalogError::unsupported(
            "expiry in a temporary table or a materialized view",
        ));
    }
    Ok(())
}

/// Checks a table that has expiry options against the other tables of its partition tree.
///
/// # Errors
/// 0A000 for options on two levels, since the parent's job would ignore the partition's.
pub fn check_levels(table: &TableDescriptor, catalog: &Catalog) -> Result<()> {
    let mut relatives = catalog.sharing_rows_with(table.oid);
    if let Some(other) =
        relatives.find(|other| other.oid != table.oid && other.has_expiry_options())
    {
        return Err(CatalogError::unsupported(format_args!(
            "expiry on both a table and its partition (\"{}\" and \"{}\")",
            table.name, other.name
        )));
    }
    Ok(())
}
