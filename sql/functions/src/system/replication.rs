//! The functions of logical replication (manual, 9.28.6), of standby clusters and of edge nodes. The session carries them out.

use crate::args::{int4, int8, interval, oid, text};
use datum::Datum;
use expr::registry::Registry;
use expr::session_facts::StandbyCall;
use expr::{EvalResult, Invocation, ReplicationCall, Result, SetKernel, Volatility};
use sql_error::{SqlError, sqlstate};

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    let columns = "pubid oid, relid oid, attrs int2vector, qual text";
    r.set_of("pg_get_publication_tables(text...) record", columns, |args, call| {
        call.ctx.facts.administration().replication(ReplicationCall::PublishedTables(
            args.iter().filter_map(Datum::as_str).collect(),
        ))
    });
    r.strict("pg_get_replica_identity_index(regclass) regclass", |args, call| {
        value(ReplicationCall::IdentityIndex(oid(args, 0)?), call)
    });
    r.volatility(Volatility::Volatile);
    for signature in ["pg_current_wal_flush_lsn() pg_lsn", "pg_current_wal_insert_lsn() pg_lsn"] {
        r.strict(signature, |_, call| value(ReplicationCall::CurrentPosition, call));
    }
    // A standby cluster has no position in a log.
    for signature in ["pg_last_wal_receive_lsn() pg_lsn", "pg_last_wal_replay_lsn() pg_lsn"] {
        r.strict(signature, |_, _| Ok(Datum::Null));
    }
    for signature in [
        "pg_logical_emit_message(transactional bool, prefix text, message text, flush bool=false) pg_lsn",
        "pg_logical_emit_message(transactional bool, prefix text, message bytea, flush bool=false) pg_lsn",
    ] {
        r.strict(signature, |args, call| {
            let content = match &args[2] {
                Datum::Bytea(bytes) => bytes,
                _ => text(args, 2)?.as_bytes(),
            };
            value(
                ReplicationCall::Emit {
                    is_transactional: is_true(args, 0),
                    prefix: text(args, 1)?,
                    content,
                },
                call,
            )
        });
    }
    r.strict("remove_edge(node_id int8) void", |args, call| {
        value(ReplicationCall::RemoveEdge(int8(args, 0)?), call).map(|_| Datum::void())
    });
    register_standbys(r);
    register_slots(r);
}

fn register_standbys(r: &mut Registry) {
    r.strict(
        "standby_follow(connection text, delay interval=0, discard_writes bool=false) void",
        |args, call| {
            let delay = interval(args, 1)?;
            let micros = u64::try_from(delay.span_micros()).ok().filter(|_| !delay.is_infinite());
            let delay = micros.map(std::time::Duration::from_micros).ok_or_else(|| {
                SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "the delay is out of range")
            })?;
            let (connection, discards_writes) = (text(args, 0)?, is_true(args, 2));
            standby(StandbyCall::Follow { connection, delay, discards_writes }, call)
        },
    );
    r.strict("standby_promote() timestamptz", |_, call| standby(StandbyCall::Promote, call));
    // A promotion is one transaction, so the call always waits for it.
    r.strict("pg_promote(wait bool=true, wait_seconds int4=60) bool", |args, call| {
        if int4(args, 1)? <= 0 {
            let message = "\"wait_seconds\" must not be negative or zero";
            return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        standby(StandbyCall::EndRecovery, call)
    });
    r.strict("standby_switch_over() timestamptz", |_, call| standby(StandbyCall::SwitchOver, call));
    r.strict("standby_forget(text) void", |args, call| {
        standby(StandbyCall::Forget(text(args, 0)?), call)
    });
    r.strict("standby_exchange(text) text", |args, call| {
        standby(StandbyCall::Exchange(text(args, 0)?), call)
    });
    r.strict("pg_last_xact_replay_timestamp() timestamptz", |_, call| {
        standby(StandbyCall::ReplayTime, call)
    });
    let columns = "status text, peer text, applied timestamptz, lag interval, error text";
    r.set_of("standby_status() record", columns, |_, call| {
        call.ctx.facts.administration().replication(ReplicationCall::Standby(StandbyCall::Status))
    });
}

fn standby(request: StandbyCall<'_>, call: &Invocation<'_>) -> EvalResult {
    value(ReplicationCall::Standby(request), call)
}

fn register_slots(r: &mut Registry) {
    r.set_of(
        "pg_create_logical_replication_slot(slot_name name, plugin name, temporary bool=false, twophase bool=false, failover bool=false) record",
        "slot_name name, lsn pg_lsn",
        |args, call| {
            if is_true(args, 3) {
                return Err(SqlError::not_supported("two-phase decoding"));
            }
            let (name, plugin) = (text(args, 0)?, text(args, 1)?);
            call.ctx.facts.administration().replication(ReplicationCall::CreateSlot { name, plugin, is_temporary: is_true(args, 2) })
        },
    );
    r.strict("pg_drop_replication_slot(name) void", |args, call| {
        value(ReplicationCall::DropSlot(text(args, 0)?), call).map(|_| Datum::void())
    });
    r.set_of(
        "pg_replication_slot_advance(slot_name name, upto_lsn pg_lsn) record",
        "slot_name name, end_lsn pg_lsn",
        |args, call| {
            call.ctx.facts.administration().replication(ReplicationCall::AdvanceSlot(
                text(args, 0)?,
                args[1].as_lsn().unwrap_or_default(),
            ))
        },
    );
    let textual: SetKernel = |_, _| {
        let message = "logical decoding output plugin \"pgoutput\" produces binary output, but the function expects textual data";
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint(
            "Use pg_logical_slot_peek_binary_changes() or pg_logical_slot_get_binary_changes().",
        ))
    };
    for signature in [
        "pg_logical_slot_get_changes(name, pg_lsn, int4) record",
        "pg_logical_slot_get_changes(name, pg_lsn, int4, text...) record",
        "pg_logical_slot_peek_changes(name, pg_lsn, int4) record",
        "pg_logical_slot_peek_changes(name, pg_lsn, int4, text...) record",
    ] {
        r.set_of(signature, "lsn pg_lsn, xid xid, data text", textual).strict = false;
    }
    let columns = "lsn pg_lsn, xid xid, data bytea";
    r.set_of(
        "pg_logical_slot_get_binary_changes(name, pg_lsn, int4, text...) record",
        columns,
        |args, call| changes(true, args, call),
    )
    .strict = false;
    r.set_of(
        "pg_logical_slot_peek_binary_changes(name, pg_lsn, int4, text...) record",
        columns,
        |args, call| changes(false, args, call),
    )
    .strict = false;
}

/// The result of a call that has at most one value.
pub(super) fn value(request: ReplicationCall<'_>, call: &Invocation<'_>) -> EvalResult {
    Ok(call
        .ctx
        .facts
        .administration()
        .replication(request)?
        .into_iter()
        .flatten()
        .next()
        .unwrap_or_default())
}

fn changes(consumes: bool, args: &[Datum], call: &Invocation<'_>) -> Result<Vec<Vec<Datum>>> {
    let slot = args[0].as_str().ok_or_else(|| {
        SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "slot name must not be null")
    })?;
    let options = args[3..]
        .chunks(2)
        .map(|pair| Some((pair[0].as_str()?.to_owned(), pair.get(1)?.as_str()?.to_owned())));
    let options = options.collect::<Option<_>>().ok_or_else(|| {
        SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            "options must be pairs of a name and a value",
        )
    })?;
    let (upto, count) =
        (args[1].as_lsn().filter(|upto| upto.0 > 0), args[2].as_i64().filter(|count| *count > 0));
    call.ctx.facts.administration().replication(ReplicationCall::Changes {
        slot,
        upto,
        count,
        options,
        consumes,
    })
}

fn is_true(args: &[Datum], at: usize) -> bool {
    args.get(at).and_then(Datum::as_bool) == Some(true)
}
