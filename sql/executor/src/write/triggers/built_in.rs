//! The trigger functions that PostgreSQL ships (its manual, 9.28), and those of the extensions `lo` and `moddatetime`.

use super::Triggers;
use crate::deferred::Event;
use crate::large_objects;
use catalog::TableDescriptor;
use catalog::trigger::TriggerDescriptor;
use datum::{Datum, SqlType};
use expr::EvalContext;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::schema::{TriggerEvent, TriggerTiming};

pub(super) fn call(
    name: &str,
    on: &Triggers<'_>,
    trigger: &TriggerDescriptor,
    event: Event,
) -> SqlResult<Option<Row>> {
    match name {
        "suppress_redundant_updates_trigger" => suppress_redundant_update(trigger, event),
        "tsvector_update_trigger" => update_tsvector(on, trigger, event, named_config).map(Some),
        "tsvector_update_trigger_column" => {
            update_tsvector(on, trigger, event, config_in_column).map(Some)
        }
        "moddatetime" => stamp(on, trigger, event).map(Some),
        _ => Err(SqlError::unsupported(format!("the trigger function {name}"))),
    }
}

fn suppress_redundant_update(trigger: &TriggerDescriptor, event: Event) -> SqlResult<Option<Row>> {
    let misuse = match (event.old, event.new) {
        _ if event.operation != TriggerEvent::Update => "on update",
        _ if trigger.timing != TriggerTiming::Before => "before update",
        (Some(old), Some(new)) => {
            let is_same = old.iter().zip(&new).all(|(old, new)| expr::is_identical(old, new));
            return Ok((!is_same).then_some(new));
        }
        _ => "for each row",
    };
    Err(SqlError::new(
        sqlstate::TRIGGER_PROTOCOL_VIOLATED,
        format!("suppress_redundant_updates_trigger: must be called {misuse}"),
    ))
}

/// Sets the column that the argument names to the transaction's time.
fn stamp(on: &Triggers<'_>, trigger: &TriggerDescriptor, event: Event) -> SqlResult<Row> {
    let is_before_update =
        trigger.timing == TriggerTiming::Before && event.operation == TriggerEvent::Update;
    let (Some(mut new), [name]) = (event.new.filter(|_| is_before_update), &trigger.arguments[..])
    else {
        let message =
            "moddatetime: must be fired BEFORE UPDATE, for each row, with the name of a column";
        return Err(SqlError::new(sqlstate::TRIGGER_PROTOCOL_VIOLATED, message));
    };
    let (table, eval) = (&on.code.table, on.ctx.eval());
    let at =
        column(table, "column", name, &[SqlType::Timestamp, SqlType::Timestamptz], "a timestamp")?;
    let now = eval.transaction_timestamp();
    new[at] = match table.columns[at].ty.ty {
        SqlType::Timestamp => Datum::Timestamp(expr::cast::utc_to_local(now, &eval)),
        _ => Datum::Timestamptz(now),
    };
    Ok(new)
}

/// `lo_manage`: deletes the large object that the row no longer refers to.
pub(super) async fn unlink_replaced(
    on: &Triggers<'_>,
    trigger: &TriggerDescriptor,
    event: Event,
) -> SqlResult<Option<Row>> {
    let (table, true, [name, ..]) = (&on.code.table, trigger.for_each_row, &trigger.arguments[..])
    else {
        let message = "lo_manage: must be fired for each row, with the name of a column";
        return Err(SqlError::new(sqlstate::TRIGGER_PROTOCOL_VIOLATED, message));
    };
    let at = column(table, "column", name, &[SqlType::Oid, SqlType::Int4, SqlType::Int8], "oid")?;
    let oid_in = |row: &Option<Row>| match row.as_ref()?[at] {
        Datum::Oid(oid) => Some(oid),
        Datum::Int4(oid) => Some(oid.cast_unsigned()),
        Datum::Int8(oid) => oid.try_into().ok(),
        _ => None,
    };
    if let Some(oid) = oid_in(&event.old).filter(|old| Some(*old) != oid_in(&event.new)) {
        let weakened = on.ctx.for_trigger(table, trigger)?;
        large_objects::of_statement(weakened.as_deref().unwrap_or(on.ctx))?.unlink(oid).await?;
    }
    Ok(event.new.or(event.old))
}

fn update_tsvector(
    on: &Triggers<'_>,
    trigger: &TriggerDescriptor,
    event: Event,
    config_of: fn(&str, &TableDescriptor, &[Datum], &EvalContext<'_>) -> SqlResult<Datum>,
) -> SqlResult<Row> {
    let table = &on.code.table;
    let misuse = |what: &str| {
        SqlError::new(
            sqlstate::TRIGGER_PROTOCOL_VIOLATED,
            format!("tsvector_update_trigger: {what}"),
        )
    };
    let Some(mut new) = event.new.filter(|_| trigger.timing == TriggerTiming::Before) else {
        return Err(misuse("must be fired BEFORE INSERT or UPDATE, for each row"));
    };
    let Some(([target, config], sources @ [_, ..])) = trigger.arguments.split_first_chunk() else {
        return Err(misuse("arguments must be tsvector_field, ts_config, text_field1, ..."));
    };
    let target = column(table, "tsvector column", target, &[SqlType::Tsvector], "tsvector")?;
    let Datum::Oid(config) = config_of(config, table, &new, &on.ctx.eval())? else {
        let message = format!("configuration column \"{config}\" must not be null");
        return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, message));
    };
    let mut texts = Vec::with_capacity(sources.len());
    let mut is_outdated = false;
    for source in sources {
        let at =
            column(table, "column", source, &[SqlType::Text, SqlType::Varchar], "a character")?;
        is_outdated |= event.old.is_none() || on.assigned.contains(source);
        texts.extend(new[at].as_str());
    }
    if is_outdated {
        new[target] = (expr::registry::library().to_tsvector)(config, &texts, &on.ctx.eval())?;
    }
    Ok(new)
}

fn named_config(
    name: &str,
    _: &TableDescriptor,
    _: &[Datum],
    eval: &EvalContext<'_>,
) -> SqlResult<Datum> {
    if !name.contains('.') {
        let message = format!("text search configuration name \"{name}\" must be schema-qualified");
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    expr::cast::parse_input(&SqlType::Regconfig.into(), name, eval)
}

fn config_in_column(
    name: &str,
    table: &TableDescriptor,
    row: &[Datum],
    _: &EvalContext<'_>,
) -> SqlResult<Datum> {
    Ok(row[column(table, "configuration column", name, &[SqlType::Regconfig], "regconfig")?]
        .clone())
}

/// The ordinal of the column that an argument names, which must have one of `types`.
fn column(
    table: &TableDescriptor,
    role: &str,
    name: &str,
    types: &[SqlType],
    type_name: &str,
) -> SqlResult<usize> {
    match table.column_named(name) {
        Some((ordinal, column)) if types.contains(&column.ty.ty) => Ok(ordinal),
        Some(_) => Err(SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("column \"{name}\" is not of {type_name} type"),
        )),
        None => Err(SqlError::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("{role} \"{name}\" does not exist"),
        )),
    }
}
