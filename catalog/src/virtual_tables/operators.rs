//! pg_operator and pg_cast. Those of an extension's types are listed once the extension is created.

use super::row::Row;
use super::{Rows, SystemSchema, VirtualContext, VirtualTable};
use crate::bootstrap::BOOTSTRAP_ROLE;
use crate::{Catalog, Oid};
use datum::{Datum, SqlType};

/// Casts are numbered from here. No descriptor stores these numbers.
const FIRST_CAST_OID: Oid = 10_000;

#[derive(Clone, Debug)]
pub struct OperatorInfo {
    pub oid: Oid,
    pub name: &'static str,
    /// Type OIDs. A prefix operator has zero on the left.
    pub operands: [Oid; 2],
    pub result: Oid,
    /// The equality of a type that has an order.
    pub is_equality: bool,
    /// Zero if it has none, and so for the negator.
    pub commutator: Oid,
    pub negator: Oid,
}

#[derive(Clone, Debug)]
pub struct CastInfo {
    pub source: Oid,
    pub target: Oid,
    /// `e` explicit, `a` in assignments, `i` implicit.
    pub context: u8,
    /// It changes no value.
    pub is_relabel: bool,
}

pub(super) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_operator" => pg_operator,
        "pg_cast" => pg_cast,
        _ => return None,
    })
}

fn are_available(types: &[Oid], catalog: &Catalog, context: &VirtualContext) -> bool {
    let scalar = |oid: &Oid| SqlType::from_oid(*oid).map(|ty| ty.element_type().unwrap_or(ty));
    let mut of_extensions = types.iter().filter_map(scalar).filter(SqlType::is_of_extension);
    of_extensions.all(|ty| catalog.type_place(context.database, ty.oid()).is_some())
}

fn pg_operator(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |own: &OperatorInfo| {
        Row::new(table)
            .put("oid", own.oid)
            .put("oprname", own.name)
            .put("oprnamespace", SystemSchema::PgCatalog.oid())
            .put("oprowner", BOOTSTRAP_ROLE)
            .put("oprkind", if own.operands[0] == 0 { b'l' } else { b'b' })
            .all(&["oprcanmerge", "oprcanhash"], own.is_equality)
            .put("oprleft", own.operands[0])
            .put("oprright", own.operands[1])
            .put("oprresult", own.result)
            .put("oprcom", own.commutator)
            .put("oprnegate", own.negator)
            .all(&["oprcode", "oprrest", "oprjoin"], 0u32)
            .done()
    };
    context
        .operators
        .iter()
        .filter(|own| are_available(&own.operands, catalog, context))
        .map(row)
        .collect()
}

fn pg_cast(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let row = |(own, oid): (&CastInfo, Oid)| {
        Row::new(table)
            .put("oid", oid)
            .put("castsource", own.source)
            .put("casttarget", own.target)
            .put("castfunc", 0u32)
            .put("castcontext", own.context)
            .put("castmethod", if own.is_relabel { b'b' } else { b'f' })
            .done()
    };
    let casts = context.casts.iter().zip(FIRST_CAST_OID..);
    casts
        .filter(|(own, _)| are_available(&[own.source, own.target], catalog, context))
        .map(row)
        .collect()
}
