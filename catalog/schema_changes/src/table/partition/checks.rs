//! Whether a table and its bound fit the partitioned table that they are added to.

use catalog::collation::column_collation;
use catalog::snapshot::partitions::PartitionMap;
use catalog::temporary::is_temporary;
use catalog::{Catalog, ColumnDescriptor, Result, TableDescriptor};
use sql_error::{SqlError, sqlstate};
use syntax::schema::{PartitionBound, PartitionStrategy, RangeValue};

/// Levels of partitions below one table. Changes and plans descend by recursion.
const LEVELS_MAX: usize = 32;

pub(super) fn expect_partitioned(table: &TableDescriptor) -> Result<()> {
    match table.is_partitioned() {
        true => Ok(()),
        false => Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("table \"{}\" is not partitioned", table.name),
        )),
    }
}

pub(super) fn check_table(
    catalog: &Catalog,
    parent: &TableDescriptor,
    table: &TableDescriptor,
) -> Result<()> {
    let (name, above) = (&table.name, &parent.name);
    let refuse = |sqlstate, message: String| Err(SqlError::new(sqlstate, message));
    if table.materialized.is_some() {
        return refuse(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a table"));
    }
    if table.parent().is_some() {
        return refuse(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is already a partition"));
    }
    if table.of_type.is_some() {
        let message = "cannot attach a typed table as partition".to_owned();
        return refuse(sqlstate::WRONG_OBJECT_TYPE, message);
    }
    if !table.inheritance.is_empty() {
        let role = if table.has_children() { "parent" } else { "child" };
        return refuse(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("cannot attach inheritance {role} as partition"),
        );
    }
    let tree = catalog.partition_tree(table.oid);
    if tree.iter().any(|own| own.oid == parent.oid) {
        let detail = format!("\"{above}\" is already a child of \"{name}\".");
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, "circular inheritance not allowed")
            .with_detail(detail));
    }
    let levels_below = tree.last().map_or(0, |deepest| catalog.ancestors(deepest.oid).count());
    if catalog.ancestors(parent.oid).count() + levels_below >= LEVELS_MAX {
        return refuse(
            sqlstate::STATEMENT_TOO_COMPLEX,
            format!("partitions can be nested at most {LEVELS_MAX} levels deep"),
        );
    }
    let [own, other] = [table.oid, parent.oid]
        .map(|oid| if is_temporary(oid) { "temporary" } else { "permanent" });
    if own != other {
        return refuse(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("cannot attach a {own} relation as partition of {other} relation \"{above}\""),
        );
    }
    let mut row_triggers = table.triggers.iter().filter(|own| own.for_each_row);
    if let Some(own) = row_triggers.find(|own| own.old_table.is_some() || own.new_table.is_some()) {
        return refuse(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("trigger \"{}\" prevents table \"{name}\" from becoming a partition", own.name),
        );
    }
    if let Some(index) = tree.iter().find_map(|own| own.invalid_index()) {
        return refuse(
            sqlstate::OBJECT_IN_USE,
            format!("index \"{}\" is being built or dropped", index.name),
        );
    }
    if let Some(extra) = table.columns.iter().find(|own| parent.column_named(&own.name).is_none()) {
        return refuse(
            sqlstate::DATATYPE_MISMATCH,
            format!(
                "table \"{name}\" contains column \"{}\" not found in parent \"{above}\"",
                extra.name
            ),
        );
    }
    Ok(())
}

/// A partition computes no column that its parent does not, and takes its identities from the parent.
pub(super) fn check_own_generation(
    parent: &TableDescriptor,
    table: &TableDescriptor,
) -> Result<()> {
    for column in &table.columns {
        let name = &column.name;
        if column.identity.is_some() {
            let message = format!(
                "table \"{}\" being attached contains an identity column \"{name}\"",
                table.name
            );
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail("The new partition may not contain an identity column."));
        }
        if column.generated.is_some()
            && parent.column_named(name).is_some_and(|(_, own)| own.generated.is_none())
        {
            let message =
                format!("column \"{name}\" in child table must not be a generated column");
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        }
    }
    Ok(())
}

pub(crate) fn check_column(
    parent: &TableDescriptor,
    wanted: &ColumnDescriptor,
    table: &TableDescriptor,
) -> Result<()> {
    let name = &wanted.name;
    let differs =
        |what| format!("child table \"{}\" has different {what} for column \"{name}\"", table.name);
    let must = |what| format!("column \"{name}\" in child table must {what}");
    let collation = |column: &ColumnDescriptor| column_collation(&column.ty, column.collation);
    let message = match table.column_named(name).map(|(_, column)| column) {
        None => format!("child table is missing column \"{name}\""),
        Some(own) if own.ty != wanted.ty => differs("type"),
        Some(own) if collation(own) != collation(wanted) => {
            return Err(SqlError::new(sqlstate::COLLATION_MISMATCH, differs("collation")));
        }
        Some(own) => match (&wanted.generated, &own.generated) {
            (Some(_), None) => must("be a generated column"),
            (Some(a), Some(b)) if a.is_virtual != b.is_virtual => {
                format!("column \"{name}\" inherits from generated column of different kind")
            }
            _ => return crate::table::not_null::check_child(parent, table, name),
        },
    };
    Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message))
}

/// An existing table must already have its parent's checks.
pub(crate) fn check_constraints(parent: &TableDescriptor, table: &TableDescriptor) -> Result<()> {
    for (constraint, wanted) in
        parent.checks().filter(|(_, own)| !own.no_inherit && !own.is_not_null)
    {
        let (name, child) = (&constraint.name, &table.name);
        let message = match table.checks().find(|(own, _)| own.name == *name) {
            Some((_, own)) if own.sql == wanted.sql && own.no_inherit => {
                let message = format!(
                    "constraint \"{name}\" conflicts with non-inherited constraint on child table \"{child}\""
                );
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
            Some((_, own)) if own.sql == wanted.sql && own.not_enforced && !wanted.not_enforced => {
                let message = format!(
                    "constraint \"{name}\" conflicts with NOT ENFORCED constraint on child table \"{child}\""
                );
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
            Some((_, own)) if own.sql == wanted.sql => continue,
            Some(_) => format!(
                "child table \"{child}\" has different definition for check constraint \"{name}\""
            ),
            None => format!("child table is missing constraint \"{name}\""),
        };
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    Ok(())
}

/// `name` is that of the new partition.
pub(super) fn check_bound(
    catalog: &Catalog,
    parent: &TableDescriptor,
    name: &str,
    bound: &PartitionBound,
) -> Result<()> {
    let map = catalog.partition_map(parent.oid)?;
    match (map.strategy, bound) {
        (PartitionStrategy::Hash, PartitionBound::Default) => {
            return Err(SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                "a hash-partitioned table may not have a default partition",
            ));
        }
        (_, PartitionBound::Default) | (PartitionStrategy::List, PartitionBound::List(_)) => {}
        (PartitionStrategy::Hash, &PartitionBound::Hash { modulus, remainder }) => {
            check_modulus(&map, modulus, remainder)?
        }
        (PartitionStrategy::Range, PartitionBound::Range { from, to }) => {
            check_range_end(&map, from, "FROM")?;
            check_range_end(&map, to, "TO")?;
            if map.compare_bounds(from, to).is_ge() {
                let message = format!("empty range bound specified for partition \"{name}\"");
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
        }
        (strategy, _) => {
            let message =
                format!("invalid bound specification for a {} partition", strategy.name());
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
    }
    let Some(other) = map.overlapping(bound).and_then(|oid| catalog.table(oid)) else {
        return Ok(());
    };
    let clash = match bound {
        PartitionBound::Default => "conflicts with existing default",
        _ => "would overlap",
    };
    Err(SqlError::new(
        sqlstate::INVALID_OBJECT_DEFINITION,
        format!("partition \"{name}\" {clash} partition \"{}\"", other.name),
    ))
}

fn check_modulus(map: &PartitionMap, modulus: u32, remainder: u32) -> Result<()> {
    let fits = |other: &u32| other.is_multiple_of(modulus) || modulus.is_multiple_of(*other);
    let (sqlstate, message) = if modulus == 0 {
        (
            sqlstate::INVALID_TABLE_DEFINITION,
            "modulus for hash partition must be an integer value greater than zero",
        )
    } else if remainder >= modulus {
        (
            sqlstate::INVALID_TABLE_DEFINITION,
            "remainder for hash partition must be less than modulus",
        )
    } else if !map.hashes.keys().all(fits) {
        (
            sqlstate::INVALID_OBJECT_DEFINITION,
            "every hash partition modulus must be a factor of the next larger modulus",
        )
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate, message))
}

fn check_range_end(map: &PartitionMap, values: &[RangeValue], clause: &str) -> Result<()> {
    use RangeValue::{Max, Min, Value};
    if values.len() != map.types().len() {
        let message = format!("{clause} must specify exactly one value per partitioning column");
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    if values.iter().any(|own| matches!(own, Value(value) if value.is_null())) {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "cannot specify NULL in range bound",
        ));
    }
    for pair in values.windows(2) {
        let word = match pair {
            [Min, Value(_) | Max] => "MINVALUE",
            [Max, Value(_) | Min] => "MAXVALUE",
            _ => continue,
        };
        return Err(SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("every bound following {word} must also be {word}"),
        ));
    }
    Ok(())
}
