//! The extension `hypopg`: indexes that only EXPLAIN sees. The session keeps them, and answers each call.

use crate::args::text;
use datum::Datum;
use expr::registry::Registry;
use expr::session_facts::HypopgCall;
use expr::{EvalResult, Invocation, Result, Volatility};

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Volatile);
    r.set_of("hypopg_create_index(text) record", "indexrelid oid, indexname text", |args, call| {
        rows(HypopgCall::Create(text(args, 0)?), call)
    });
    r.set_of(
        "hypopg() record",
        "invalidated bool, indexname text, indexrelid oid, indrelid oid, innatts int4, indisunique bool, indkey int2vector, \
         indcollation oidvector, indclass oidvector, indoption oidvector, indexprs text, indpred text, amid oid",
        |_, call| rows(HypopgCall::List, call),
    );
    r.set_of("hypopg_hidden_indexes() oid", "indexid oid", |_, call| {
        rows(HypopgCall::ListHidden, call)
    });
    r.strict("hypopg_drop_index(oid) bool", |args, call| value(HypopgCall::Drop(oid(args)), call));
    r.strict("hypopg_relation_size(oid) int8", |args, call| {
        value(HypopgCall::Size(oid(args)), call)
    });
    r.strict("hypopg_get_indexdef(oid) text", |args, call| {
        value(HypopgCall::Definition(oid(args)), call)
    });
    r.strict("hypopg_hide_index(oid) bool", |args, call| value(HypopgCall::Hide(oid(args)), call));
    r.strict("hypopg_unhide_index(oid) bool", |args, call| {
        value(HypopgCall::Unhide(oid(args)), call)
    });
    for signature in ["hypopg_reset() void", "hypopg_reset_index() void"] {
        r.strict(signature, |_, call| rows(HypopgCall::Reset, call).map(|_| Datum::void()));
    }
    r.strict("hypopg_unhide_all_indexes() void", |_, call| {
        rows(HypopgCall::UnhideAll, call).map(|_| Datum::void())
    });
}

fn oid(args: &[Datum]) -> u32 {
    if let Some(Datum::Oid(oid)) = args.first() { *oid } else { 0 }
}

fn rows(request: HypopgCall<'_>, call: &Invocation<'_>) -> Result<Vec<Vec<Datum>>> {
    call.ctx.facts.administration().hypothetical_indexes(request)
}

/// NULL if there is no row.
fn value(request: HypopgCall<'_>, call: &Invocation<'_>) -> EvalResult {
    Ok(rows(request, call)?.into_iter().flatten().next().unwrap_or_default())
}
