//! CREATE, ALTER and DROP STATISTICS.

use crate::CatalogChange;
use catalog::naming::{free_name, joined};
use catalog::statistics_object::{StatisticsKind, StatisticsObject};
use catalog::temporary::is_temporary;
use catalog::{Catalog, ColumnId, Oid, Result, TableDescriptor, statistics};
use sql_error::{SqlError, sqlstate};

/// PostgreSQL's limit for one object.
const COLUMNS_MAX: usize = 8;

#[derive(Clone, Debug)]
pub enum StatisticsChange {
    Create(NewStatistics),
    Alter(Oid, AlterStatistics),
    /// `missing` has a message for each that IF EXISTS did not find.
    Drop {
        objects: Vec<Oid>,
        missing: Vec<String>,
    },
}

#[derive(Clone, Debug)]
pub struct NewStatistics {
    pub table: Oid,
    pub schema: Oid,
    /// `None` derives one from the table and the columns.
    pub name: Option<String>,
    pub if_not_exists: bool,
    pub columns: Vec<String>,
    /// As written. Empty: all.
    pub kinds: Vec<String>,
}

#[derive(Clone, Debug)]
pub enum AlterStatistics {
    Rename(String),
    SetSchema(Oid),
    /// Only the table's owner is accepted, which is what a dump asks for.
    Owner(Oid),
}

impl StatisticsChange {
    /// The existing tables whose descriptors it changes.
    pub fn tables(&self, catalog: &Catalog) -> Vec<Oid> {
        let objects = match self {
            Self::Create(new) => return vec![new.table],
            Self::Alter(oid, _) => std::slice::from_ref(oid),
            Self::Drop { objects, .. } => objects.as_slice(),
        };
        objects
            .iter()
            .filter_map(|oid| Some(statistics::statistics_object(catalog, *oid)?.0.oid))
            .collect()
    }

    /// Whether it changes temporary tables only.
    pub fn is_local(&self) -> bool {
        match self {
            Self::Create(new) => is_temporary(new.table),
            Self::Alter(oid, _) => is_temporary(*oid),
            Self::Drop { objects, .. } => objects.iter().copied().all(is_temporary),
        }
    }
}

/// # Errors
/// 42710 if the name is taken; 42703, 42701, 42P17, 54011 or 0A000 for the columns; 42601 for an unknown kind.
pub fn change_statistics(change: &mut CatalogChange, action: &StatisticsChange) -> Result<()> {
    match action {
        StatisticsChange::Create(new) => create_statistics(change, new),
        StatisticsChange::Alter(oid, action) => alter_statistics(change, *oid, action),
        StatisticsChange::Drop { objects, missing } => {
            missing.iter().for_each(|message| change.notice(format!("{message}, skipping")));
            objects.iter().try_for_each(|oid| remove_statistics(change, *oid))
        }
    }
}

/// Does nothing if the object has gone with its table or a column.
pub(crate) fn remove_statistics(change: &mut CatalogChange, oid: Oid) -> Result<()> {
    let Some((table, _)) = statistics::statistics_object(&change.catalog, oid) else {
        return Ok(());
    };
    let mut table = change.edit_table(table.oid)?;
    table.statistics.retain(|own| own.oid != oid);
    change.put_table(table);
    Ok(())
}

fn create_statistics(change: &mut CatalogChange, new: &NewStatistics) -> Result<()> {
    let mut table = change.edit_table(new.table)?;
    let is_taken =
        |name: &str| statistics::statistics_named(&change.catalog, new.schema, name).is_some();
    let name = new.name.clone().unwrap_or_else(|| {
        let columns = joined(new.columns.iter().map(String::as_str));
        free_name(&table.name, &columns, "stat", is_taken)
    });
    if is_taken(&name) {
        let message = format!("statistics object \"{name}\" already exists");
        if !new.if_not_exists {
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
        }
        change.notices_push(sqlstate::DUPLICATE_OBJECT, format!("{message}, skipping"), None);
        return Ok(());
    }
    expect_statistics_schema(change, &table, new.schema, &name)?;
    let (columns, kinds) = (columns_of(&table, &new.columns)?, kinds_of(&new.kinds)?);
    let oid = change.allocate_oid();
    table.statistics.push(StatisticsObject { oid, schema: new.schema, name, columns, kinds });
    change.put_table(table);
    Ok(())
}

fn alter_statistics(change: &mut CatalogChange, oid: Oid, action: &AlterStatistics) -> Result<()> {
    let (table, old) = statistics::statistics_object(&change.catalog, oid).ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("statistics object with OID {oid} does not exist"),
        )
    })?;
    let mut new = old.clone();
    match action {
        AlterStatistics::Rename(name) => new.name.clone_from(name),
        AlterStatistics::SetSchema(schema) if *schema == old.schema => return Ok(()),
        AlterStatistics::SetSchema(schema) => new.schema = *schema,
        AlterStatistics::Owner(role) if *role == table.owner => return Ok(()),
        AlterStatistics::Owner(_) => {
            return Err(SqlError::unsupported("ALTER STATISTICS OWNER TO")
                .with_detail("A statistics object belongs to the owner of its table."));
        }
    }
    expect_statistics_schema(change, table, new.schema, &new.name)?;
    if statistics::statistics_named(&change.catalog, new.schema, &new.name).is_some() {
        let (name, schema) = (&new.name, change.catalog.schema_name(new.schema));
        let schema = schema.unwrap_or_default();
        let message = format!("statistics object \"{name}\" already exists in schema \"{schema}\"");
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    let mut table = change.edit_table(table.oid)?;
    table.statistics.retain(|own| own.oid != oid);
    table.statistics.push(new);
    change.put_table(table);
    Ok(())
}

/// Other sessions see every name in a permanent schema, and no temporary table.
fn expect_statistics_schema(
    change: &CatalogChange,
    table: &TableDescriptor,
    schema: Oid,
    name: &str,
) -> Result<()> {
    match (is_temporary(table.oid), is_temporary(schema)) {
        (true, true) => Ok(()),
        (false, false) => change.expect_schema(schema, name),
        _ => Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "a statistics object and its table must both be temporary or both be permanent",
        )),
    }
}

fn columns_of(table: &TableDescriptor, names: &[String]) -> Result<Vec<ColumnId>> {
    if names.len() > COLUMNS_MAX {
        let message = format!("cannot have more than {COLUMNS_MAX} columns in statistics");
        return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, message));
    }
    let mut columns = Vec::new();
    for name in names {
        let Some((_, column)) = table.column_named(name) else {
            return Err(SqlError::new(
                sqlstate::UNDEFINED_COLUMN,
                format!("column \"{name}\" does not exist"),
            ));
        };
        if !column.ty.ty.has_equality() {
            let message = format!(
                "column \"{name}\" cannot be used in statistics because its type {} has no \
                 default btree operator class",
                column.ty.name()
            );
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        columns.push(column.id);
    }
    if columns.len() < 2 {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "extended statistics require at least 2 columns",
        ));
    }
    columns.sort_unstable();
    if columns.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(SqlError::new(
            sqlstate::DUPLICATE_COLUMN,
            "duplicate column name in statistics definition",
        ));
    }
    Ok(columns)
}

fn kinds_of(words: &[String]) -> Result<Vec<StatisticsKind>> {
    let mut kinds = StatisticsKind::ALL.to_vec();
    if let Some(word) = words.iter().find(|word| kinds.iter().all(|own| own.word() != *word)) {
        return Err(SqlError::new(
            sqlstate::SYNTAX_ERROR,
            format!("unrecognized statistics kind \"{word}\""),
        ));
    }
    kinds.retain(|own| words.is_empty() || words.iter().any(|word| word == own.word()));
    Ok(kinds)
}
