//! `shanghai.index_advice`.

use crate::row::{Row, time};
use crate::{AdviceInfo, VirtualContext};
use catalog::{Catalog, VirtualTable};
use datum::{Datum, SqlType};

pub(crate) fn index_advice(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |advice: &AdviceInfo| {
        let on = catalog.table(advice.table)?;
        let ids = advice.query_ids.iter().copied().map(Datum::Int8).collect();
        let row = Row::new(table)
            .put("kind", advice.kind.as_str())
            .put("schema_name", catalog.schema_name(on.schema))
            .put("table_name", &on.name)
            .put("index_name", advice.index.and_then(|oid| on.index(oid)).map(|own| &own.name))
            .put("statement", &advice.statement)
            .put("reason", &advice.reason)
            .put("gain_ms", advice.gain_ms)
            .put("speedup", advice.speedup)
            .put("write_cost_ms", advice.write_cost_ms)
            .put("size_bytes", advice.size_bytes)
            .put("queryids", Datum::array(SqlType::Int8, ids))
            .put("unused_since", time(advice.unused_since));
        Some(row.done())
    };
    context.advice.iter().filter_map(row).collect()
}
