//! The functions that pin plans and block statements. The session carries them out.

use crate::args::{int8, text};
use datum::Datum;
use expr::registry::Registry;
use expr::session_facts::RuleCall;
use expr::{Invocation, Result, Volatility};

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Volatile);
    r.strict("pin_plan(queryid int8, plan_id int8) void", |args, call| {
        change(args, RuleCall::PinPlan(int8(args, 1)?), call).map(|_| Datum::void())
    });
    r.strict("pin_hints(queryid int8, hints text) void", |args, call| {
        change(args, RuleCall::PinHints(text(args, 1)?), call).map(|_| Datum::void())
    });
    r.strict("unpin_plan(queryid int8) bool", |args, call| {
        change(args, RuleCall::Unpin, call).map(Datum::Bool)
    });
    for signature in
        ["block_statement(queryid int8) void", "block_statement(queryid int8, reason text) void"]
    {
        r.strict(signature, |args, call| {
            let reason = args.get(1).and_then(Datum::as_str).unwrap_or("");
            change(args, RuleCall::Block(reason), call).map(|_| Datum::void())
        });
    }
    r.strict("unblock_statement(queryid int8) bool", |args, call| {
        change(args, RuleCall::Unblock, call).map(Datum::Bool)
    });
}

fn change(args: &[Datum], change: RuleCall<'_>, call: &Invocation<'_>) -> Result<bool> {
    call.ctx.facts.administration().change_statement_rule(int8(args, 0)?, change)
}
