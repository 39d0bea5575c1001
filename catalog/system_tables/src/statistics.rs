//! pg_stats: what ANALYZE has found out about each column. pg_statistic_ext: the statistics objects.

use crate::VirtualContext;
use crate::row::{Row, vector};
use catalog::statistics::ColumnStatistics;
use catalog::statistics_object::StatisticsKind;
use catalog::{Catalog, Privileges, Securable, VirtualTable};
use datum::{Datum, SqlType, TypeContext, text};

pub(crate) fn pg_stats(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    // Common values and histograms would show rows that the policies hide.
    let tables = catalog.tables_of(context.database);
    for of in tables.filter(|of| !context.rights.is_bound_by_policies(of, catalog)) {
        let Some(analysis) = context.analyses.get(&of.oid) else { continue };
        let statistics = analysis.valid_for(of);
        for found in &statistics.columns {
            let Some(column) = of.column(found.column) else { continue };
            if !context.rights.has(
                Privileges::SELECT,
                Securable::Column(of.oid, column.id),
                catalog,
            ) {
                continue;
            }
            let ty = &column.ty.ty;
            let width = match ty.typlen() {
                fixed @ 1.. => i32::from(fixed),
                _ => found.bytes.round() as i32,
            };
            let common = found.common.iter().map(|(value, _)| value);
            let shares = found.common.iter().map(|(_, share)| Datum::Float4(*share as f32));
            let shares = Datum::array(SqlType::Float4, shares.collect());
            let row = Row::new(table)
                .put("schemaname", catalog.schema_name(of.schema))
                .put("tablename", &of.name)
                .put("attname", &column.name)
                .put("inherited", false)
                .put("null_frac", found.null_fraction as f32)
                .put("avg_width", width)
                .put("n_distinct", signed_distinct(found, statistics.rows) as f32)
                .put("most_common_vals", array_text(common, ty, &context.types))
                .put("most_common_freqs", (!found.common.is_empty()).then_some(shares))
                .put("histogram_bounds", array_text(found.histogram.iter(), ty, &context.types));
            rows.push(row.done());
        }
    }
    rows
}

pub(crate) fn objects(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let letter = |kind: &StatisticsKind| match kind {
        StatisticsKind::Distinct => Datum::Char(b'd'),
        StatisticsKind::Dependencies => Datum::Char(b'f'),
        StatisticsKind::CommonValues => Datum::Char(b'm'),
    };
    let mut rows = Vec::new();
    for on in catalog.tables_of(context.database) {
        for object in &on.statistics {
            let keys = object.columns.iter().map(|id| Datum::Int2(id.0 as i16));
            let kinds = object.kinds.iter().map(letter);
            let row = Row::new(table)
                .put("oid", object.oid)
                .put("stxrelid", on.oid)
                .put("stxname", &object.name)
                .put("stxnamespace", object.schema)
                .put("stxowner", on.owner)
                .put_at_15("stxstattarget", -1_i32)
                .put("stxkeys", vector(SqlType::Int2, keys.collect()))
                .put("stxkind", Datum::array(SqlType::Char, kinds.collect()));
            rows.push(row.done());
        }
    }
    rows
}

/// PostgreSQL shows a count that is likely to grow with the table as a negative fraction of its rows.
fn signed_distinct(column: &ColumnStatistics, rows: f64) -> f64 {
    let is_unique = column.distinct + 0.5 > rows * (1.0 - column.null_fraction);
    match column.distinct > 0.0 && (is_unique || column.distinct > 0.1 * rows) {
        true => -column.distinct / rows,
        false => column.distinct,
    }
}

/// The text form of an array of `values`; `None` if there are none.
fn array_text<'a>(
    values: impl Iterator<Item = &'a Datum>,
    ty: &SqlType,
    types: &TypeContext,
) -> Option<String> {
    let texts: Vec<Datum> = values.map(|v| Datum::text(text::to_string(v, ty, types))).collect();
    let array = (!texts.is_empty()).then(|| Datum::array(SqlType::Text, texts))?;
    Some(text::to_string(&array, &SqlType::array_of(SqlType::Text), types))
}
