//! nextval, currval, setval, lastval: `SessionFacts` keeps the state.

use crate::args::{boolean, int8, oid, text};
use datum::Datum;
use expr::Volatility;
use expr::registry::Registry;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Volatile);
    r.strict("nextval(regclass) int8", |args, call| {
        Ok(Datum::Int8(call.ctx.facts.nextval(oid(args, 0)?)?))
    });
    r.strict("currval(regclass) int8", |args, call| {
        Ok(Datum::Int8(call.ctx.facts.sequence_access().currval(oid(args, 0)?)?))
    });
    r.strict("setval(regclass, int8) int8", |args, call| {
        Ok(Datum::Int8(call.ctx.facts.sequence_access().setval(
            oid(args, 0)?,
            int8(args, 1)?,
            true,
        )?))
    });
    r.strict("setval(regclass, int8, bool) int8", |args, call| {
        let facts = call.ctx.facts;
        Ok(Datum::Int8(facts.sequence_access().setval(
            oid(args, 0)?,
            int8(args, 1)?,
            boolean(args, 2)?,
        )?))
    });
    r.strict("lastval() int8", |_, call| {
        Ok(Datum::Int8(call.ctx.facts.sequence_access().lastval()?))
    });
    r.strict("pg_sequence_last_value(regclass) int8", |args, call| {
        Ok(call.ctx.facts.sequence_access().sequence_last_value(oid(args, 0)?)?.into())
    });
    r.set_of(
        "pg_get_sequence_data(regclass) record",
        "last_value int8, is_called bool",
        |args, call| {
            let (last_value, is_called) =
                call.ctx.facts.sequence_access().sequence_data(oid(args, 0)?)?;
            Ok(vec![vec![Datum::Int8(last_value), Datum::Bool(is_called)]])
        },
    );
    r.volatility(Volatility::Stable);
    r.strict("pg_get_serial_sequence(text, text) text", |args, call| {
        Ok(call
            .ctx
            .facts
            .object_definitions()
            .serial_sequence(text(args, 0)?, text(args, 1)?)?
            .into())
    });
    r.volatility(Volatility::Immutable);
}
