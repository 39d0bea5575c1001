//! The variables that tell a trigger function why it was called.

use catalog::Catalog;
use datum::{ArrayValue, ColumnType, Datum, SqlType};
use executor::execution::TriggerCall;
use sql_base::Row;
use std::sync::Arc;

/// Computes a variable's value from the call and the relation's row type.
pub(super) type Initializer = fn(&mut TriggerCall, &ColumnType, &Catalog) -> Datum;

pub(super) fn variables(row_type: &SqlType) -> [(&'static str, SqlType, Initializer); 16] {
    [
        ("new", row_type.clone(), |call, ty, _| record(call.new.take(), ty)),
        ("old", row_type.clone(), |call, ty, _| record(call.old.take(), ty)),
        // The binder takes these for fields that the records lack.
        ("old.xmin", SqlType::Xid, |call, _, _| call.xmins[0].map_or(Datum::Null, Datum::Oid)),
        ("new.xmin", SqlType::Xid, |call, _, _| call.xmins[1].map_or(Datum::Null, Datum::Oid)),
        ("old.tableoid", SqlType::Oid, |call, _, _| Datum::Oid(call.relation)),
        ("new.tableoid", SqlType::Oid, |call, _, _| Datum::Oid(call.relation)),
        ("tg_name", SqlType::Name, |call, _, _| Datum::Text(call.name.clone())),
        ("tg_when", SqlType::Text, |call, _, _| Datum::text(call.timing)),
        ("tg_level", SqlType::Text, |call, _, _| {
            Datum::text(if call.is_for_row { "ROW" } else { "STATEMENT" })
        }),
        ("tg_op", SqlType::Text, |call, _, _| Datum::text(call.operation)),
        ("tg_relid", SqlType::Oid, |call, _, _| Datum::Oid(call.relation)),
        ("tg_relname", SqlType::Name, |call, _, catalog| table_name(call, catalog)),
        ("tg_table_name", SqlType::Name, |call, _, catalog| table_name(call, catalog)),
        ("tg_table_schema", SqlType::Name, |call, _, catalog| schema_name(call, catalog)),
        ("tg_nargs", SqlType::Int4, |call, _, _| Datum::Int4(call.arguments.len() as i32)),
        ("tg_argv", SqlType::array_of(SqlType::Text), |call, _, _| arguments(call)),
    ]
}

fn record(row: Option<Row>, ty: &ColumnType) -> Datum {
    row.zip(ty.ty.defined()).map_or(Datum::Null, |(row, ty)| ty.record(row))
}

fn table_name(call: &TriggerCall, catalog: &Catalog) -> Datum {
    catalog.relation_by_oid(call.relation).map_or(Datum::Null, |table| Datum::text(table.name()))
}

fn schema_name(call: &TriggerCall, catalog: &Catalog) -> Datum {
    let table = catalog.relation_by_oid(call.relation);
    table.and_then(|table| catalog.schema_name(table.schema())).map_or(Datum::Null, Datum::text)
}

/// TG_ARGV counts from zero, and is NULL without arguments.
fn arguments(call: &TriggerCall) -> Datum {
    let mut array =
        ArrayValue::new(SqlType::Text, call.arguments.iter().map(Datum::text).collect());
    let Some(dimension) = array.dims.first_mut() else { return Datum::Null };
    dimension.lower = 0;
    Datum::Array(Arc::new(array))
}
