//! pg_operator and pg_cast. Those of an extension's types are listed once the extension is created.

use crate::routines::function_oid;
use crate::row::{Row, Rows};
use crate::{CastInfo, OperatorInfo, VirtualContext};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::operator::Operator;
use catalog::routine::{FunctionRef, RoutineDescriptor};
use catalog::{Catalog, Oid, SystemSchema, VirtualTable};
use datum::{Datum, SqlType};
use syntax::schema::CastContext;

/// Casts are numbered from here. No descriptor stores these numbers.
const FIRST_CAST_OID: Oid = 10_000;

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_operator" => pg_operator,
        "pg_cast" => pg_cast,
        _ => return None,
    })
}

pub(crate) fn are_available(types: &[Oid], catalog: &Catalog, context: &VirtualContext) -> bool {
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
        .chain(defined_operators(table, catalog, context))
        .collect()
}

fn defined_operators(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let all = catalog.routines_of(context.database);
    let all: Vec<(&RoutineDescriptor, &Operator)> =
        all.filter_map(|own| Some((&**own, own.operator()?))).collect();
    let row = |&(routine, own): &(&RoutineDescriptor, &Operator)| {
        let [left, right] = operands(routine);
        // Either operator of a pair may name the other.
        let partner = |wanted: [Oid; 2], named: fn(&Operator) -> Option<&str>| {
            let defined = all.iter().filter(|(other, hints)| {
                operands(other) == wanted
                    && named(own).map_or(named(hints) == Some(routine.name.as_str()), |name| {
                        name == other.name
                    })
            });
            let nearest = defined.max_by_key(|(other, _)| other.schema == routine.schema);
            let mut built_ins = context.operators.iter();
            let built_in =
                built_ins.find(|other| other.operands == wanted && Some(other.name) == named(own));
            nearest.map(|(other, _)| other.oid).or(built_in.map(|other| other.oid)).unwrap_or(0)
        };
        let estimator = |name: Option<&String>| {
            name.map_or(0, |name| function_oid(&FunctionRef::BuiltIn(name.clone()), &[], context))
        };
        Row::new(table)
            .put("oid", routine.oid)
            .put("oprname", &routine.name)
            .put("oprnamespace", routine.schema)
            .put("oprowner", routine.owner)
            .put("oprkind", if left == 0 { b'l' } else { b'b' })
            .put("oprcanmerge", own.merges)
            .put("oprcanhash", own.hashes)
            .put("oprleft", left)
            .put("oprright", right)
            .put("oprresult", routine.returns.oid())
            .put("oprcom", partner([right, left], |hints| hints.commutator.as_deref()))
            .put("oprnegate", partner([left, right], |hints| hints.negator.as_deref()))
            .put("oprcode", function_oid(&own.function, &routine.input_oids(), context))
            .put("oprrest", estimator(own.restrict.as_ref()))
            .put("oprjoin", estimator(own.join.as_ref()))
            .done()
    };
    all.iter().map(row).collect()
}

/// As [`OperatorInfo::operands`].
fn operands(operator: &RoutineDescriptor) -> [Oid; 2] {
    match operator.input_oids()[..] {
        [left, right] => [left, right],
        [right] => [0, right],
        _ => [0, 0],
    }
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
    let defined = catalog.casts_of(context.database).filter_map(|routine| {
        let (own, source) = (routine.cast()?, routine.inputs().next()?.ty.oid());
        let letter = match own.context {
            CastContext::Implicit => b'i',
            CastContext::Assignment => b'a',
            CastContext::Explicit => b'e',
        };
        let taken = if source == SqlType::Varchar.oid() { SqlType::Text.oid() } else { source };
        let row = Row::new(table)
            .put("oid", routine.oid)
            .put("castsource", source)
            .put("casttarget", routine.returns.oid())
            .put(
                "castfunc",
                own.function.as_ref().map_or(0, |own| function_oid(own, &[taken], context)),
            )
            .put("castcontext", letter)
            .put("castmethod", if own.function.is_some() { b'f' } else { b'i' });
        Some(row.done())
    });
    let casts = context.casts.iter().zip(FIRST_CAST_OID..);
    casts
        .filter(|(own, _)| are_available(&[own.source, own.target], catalog, context))
        .map(row)
        .chain(defined)
        .collect()
}
