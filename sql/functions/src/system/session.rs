//! Who, where and under which settings: answered by `SessionFacts`.

use crate::args::{boolean, int4, int8, text};
use datum::{Datum, Inet, SqlType};
use expr::registry::Registry;
use expr::session_facts::AdvisoryKey;
use expr::{EvalResult, Invocation, Volatility};
use sql_error::SqlError;
use std::net::IpAddr;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    register_names(r);
    register_settings(r);
    register_server(r);
    r.volatility(Volatility::Volatile);
    register_actions(r);
    register_advisory_locks(r);
    r.volatility(Volatility::Immutable);
    r.lenient("pg_typeof(any) regtype", |_, call| {
        Ok(call.bound.arg_types.first().map(datum::ColumnType::oid).into())
    })
    .volatility = Volatility::Stable;
}

pub(crate) fn register_system_user(r: &mut Registry) {
    let def = r.strict("system_user() text", |_, call| {
        Ok(call.ctx.facts.connection_info().system_user().map_or(Datum::Null, Datum::from))
    });
    (def.volatility, def.reads_session) = (Volatility::Stable, true);
}

fn register_names(r: &mut Registry) {
    for signature in ["current_user() name", "user() name", "current_role() name"] {
        r.strict(signature, |_, call| Ok(call.ctx.facts.connection_info().current_user().into()));
    }
    r.strict("session_user() name", |_, call| {
        Ok(call.ctx.facts.connection_info().session_user().into())
    });
    for signature in ["current_database() name", "current_catalog() name"] {
        r.strict(signature, |_, call| {
            Ok(call.ctx.facts.connection_info().current_database().into())
        });
    }
    r.strict("current_schema() name", |_, call| {
        Ok(call.ctx.facts.object_names().current_schemas(false).into_iter().next().into())
    });
    r.strict("current_schemas(bool) name[]", |args, call| {
        let schemas = call.ctx.facts.object_names().current_schemas(boolean(args, 0)?);
        Ok(Datum::array(SqlType::Name, schemas.into_iter().map(Datum::from).collect()))
    });
    r.lenient("current_query() text", |_, call| {
        Ok(call.ctx.facts.connection_info().current_query().into())
    });
}

fn register_settings(r: &mut Registry) {
    for signature in ["current_setting(text) text", "current_setting(text, bool) text"] {
        r.strict(signature, |args, call| {
            let name = text(args, 0)?;
            match call.ctx.facts.setting(name)? {
                Some(value) => Ok(value.into()),
                None if args.get(1) == Some(&Datum::Bool(true)) => Ok(Datum::Null),
                None => Err(SqlError::new(
                    "42704",
                    format!("unrecognized configuration parameter \"{name}\""),
                )),
            }
        });
    }
    r.lenient("set_config(text, text, bool) text", |args, call| {
        if args[0].is_null() {
            return Err(SqlError::new("22004", "SET requires parameter name"));
        }
        let local = args[2].as_bool() == Some(true);
        Ok(call.ctx.facts.set_setting(text(args, 0)?, args[1].as_str(), local)?.into())
    })
    .volatility = Volatility::Volatile;
}

fn register_server(r: &mut Registry) {
    r.strict("version() text", |_, call| Ok(call.ctx.facts.connection_info().version().into()));
    r.strict("pg_backend_pid() int4", |_, call| {
        Ok(Datum::Int4(call.ctx.facts.connection_info().backend_pid()))
    });
    r.strict("pg_is_in_recovery() bool", |_, call| {
        Ok(Datum::Bool(call.ctx.facts.connection_info().is_in_recovery()))
    });
    r.strict("pg_is_wal_replay_paused() bool", |_, _| {
        Err(SqlError::new("55000", "recovery is not in progress")
            .with_hint("Recovery control functions can only be executed during recovery."))
    });
    r.strict("pg_postmaster_start_time() timestamptz", |_, call| {
        Ok(Datum::Timestamptz(call.ctx.facts.connection_info().postmaster_start_time()))
    });
    r.strict("pg_conf_load_time() timestamptz", |_, call| {
        Ok(Datum::Timestamptz(call.ctx.facts.connection_info().postmaster_start_time()))
    });
    for signature in ["txid_current() int8", "pg_current_xact_id() int8"] {
        r.strict(signature, |_, call| {
            Ok(Datum::Int8(call.ctx.facts.transaction_info().transaction_id()?))
        });
    }
    for signature in ["txid_current_if_assigned() int8", "pg_current_xact_id_if_assigned() int8"] {
        r.strict(signature, |_, call| {
            Ok(call.ctx.facts.transaction_info().transaction_id_if_assigned().into())
        });
    }
    r.strict("pg_export_snapshot() text", |_, call| {
        Ok(call.ctx.facts.transaction_info().export_snapshot()?.into())
    })
    .volatility = Volatility::Volatile;
    for signature in ["txid_status(int8) text", "pg_xact_status(int8) text"] {
        r.strict(signature, |args, call| {
            Ok(call.ctx.facts.transaction_info().transaction_status(int8(args, 0)?)?.into())
        });
    }
    r.lenient("inet_client_addr() inet", |_, call| {
        let address = call
            .ctx
            .facts
            .connection_info()
            .client_address()
            .and_then(|text| text.parse::<IpAddr>().ok());
        Ok(address.map(Inet::from).into())
    });
    r.lenient("inet_server_addr() inet", |_, call| {
        Ok(call
            .ctx
            .facts
            .connection_info()
            .server_address()
            .map(|address| Inet::from(address.ip()))
            .into())
    });
    r.lenient("inet_client_port() int4", |_, call| {
        Ok(call.ctx.facts.connection_info().client_port().into())
    });
    r.lenient("inet_server_port() int4", |_, call| {
        Ok(call
            .ctx
            .facts
            .connection_info()
            .server_address()
            .map(|address| i32::from(address.port()))
            .into())
    });
    r.strict("pg_my_temp_schema() oid", |_, call| {
        Ok(Datum::Oid(call.ctx.facts.object_names().temporary_schema()))
    });
    // A session sees no temporary schema but its own.
    r.strict("pg_is_other_temp_schema(oid) bool", |_, _| Ok(Datum::Bool(false)));
    r.strict("pg_trigger_depth() int4", |_, call| {
        Ok(Datum::Int4(call.ctx.facts.trigger_depth() as i32))
    });
    r.strict("pg_jit_available() bool", |_, _| Ok(Datum::Bool(false)));
    let columns = "classid oid, objid oid, objsubid int4, command_tag text, object_type text, schema_name text, \
        object_identity text, in_extension bool, command text";
    r.set_of("pg_event_trigger_ddl_commands() record", columns, |_, call| {
        let rows = call.ctx.facts.event_rows("ddl_command_end");
        rows.ok_or_else(|| outside_event_trigger("pg_event_trigger_ddl_commands", "an"))
    });
    let columns = "classid oid, objid oid, objsubid int4, original bool, normal bool, is_temporary bool, object_type text, \
        schema_name text, object_name text, object_identity text, address_names text[], address_args text[]";
    r.set_of("pg_event_trigger_dropped_objects() record", columns, |_, call| {
        let rows = call.ctx.facts.event_rows("sql_drop").filter(|rows| !rows.is_empty());
        rows.ok_or_else(|| outside_event_trigger("pg_event_trigger_dropped_objects", "a sql_drop"))
    });
}

fn outside_event_trigger(function: &str, kind: &str) -> sql_error::SqlError {
    let message = format!("{function}() can only be called in {kind} event trigger function");
    sql_error::SqlError::new("39P03", message)
}

fn register_actions(r: &mut Registry) {
    r.strict("pg_blocking_pids(int4) int4[]", |args, call| {
        let pids = call.ctx.facts.administration().blocking_pids(int4(args, 0)?)?;
        Ok(Datum::array(SqlType::Int4, pids.into_iter().map(Datum::Int4).collect()))
    });
    r.strict("pg_cancel_backend(int4) bool", |args, call| {
        Ok(Datum::Bool(call.ctx.facts.administration().cancel_backend(int4(args, 0)?, false)?))
    });
    for signature in ["pg_terminate_backend(int4) bool", "pg_terminate_backend(int4, int8) bool"] {
        r.strict(signature, |args, call| {
            let (facts, pid) = (call.ctx.facts, int4(args, 0)?);
            let timeout = u64::try_from(args.get(1).and_then(Datum::as_i64).unwrap_or(0))
                .map_err(|_| SqlError::new("22003", "\"timeout\" must not be negative"))?;
            let timeout = std::time::Duration::from_millis(timeout);
            let is_signalled = facts.administration().cancel_backend(pid, true)?;
            Ok(Datum::Bool(
                is_signalled
                    && (timeout.is_zero() || facts.administration().await_exit(pid, timeout)?),
            ))
        });
    }
    r.lenient("pg_notify(text, text) void", |args, call| {
        let payload = args[1].as_str().unwrap_or("");
        call.ctx.facts.notify_channels().notify(args[0].as_str().unwrap_or(""), payload)?;
        Ok(Datum::void())
    });
    r.set("pg_listening_channels() text", |_, call| {
        let channels = call.ctx.facts.notify_channels().listening_channels();
        Ok(channels.into_iter().map(|channel| vec![channel.into()]).collect())
    });
    r.strict("pg_notification_queue_usage() float8", |_, call| {
        Ok(Datum::Float8(call.ctx.facts.notify_channels().notification_queue_usage()?))
    });
    r.strict("resolve_conflict(text, text) text", |args, call| {
        Ok(call.ctx.facts.administration().resolve_conflict(text(args, 0)?, text(args, 1)?)?.into())
    });
    r.strict("pg_reload_conf() bool", |_, call| {
        call.ctx.facts.administration().reload_configuration().map(|()| Datum::Bool(true))
    });
}

fn register_advisory_locks(r: &mut Registry) {
    for signature in [
        "pg_advisory_lock(int8) void",
        "pg_advisory_lock(int4, int4) void",
        "pg_advisory_lock_shared(int8) void",
        "pg_advisory_lock_shared(int4, int4) void",
        "pg_advisory_xact_lock(int8) void",
        "pg_advisory_xact_lock(int4, int4) void",
        "pg_advisory_xact_lock_shared(int8) void",
        "pg_advisory_xact_lock_shared(int4, int4) void",
        "pg_try_advisory_lock(int8) bool",
        "pg_try_advisory_lock(int4, int4) bool",
        "pg_try_advisory_lock_shared(int8) bool",
        "pg_try_advisory_lock_shared(int4, int4) bool",
        "pg_try_advisory_xact_lock(int8) bool",
        "pg_try_advisory_xact_lock(int4, int4) bool",
        "pg_try_advisory_xact_lock_shared(int8) bool",
        "pg_try_advisory_xact_lock_shared(int4, int4) bool",
        "pg_advisory_unlock(int8) bool",
        "pg_advisory_unlock(int4, int4) bool",
        "pg_advisory_unlock_shared(int8) bool",
        "pg_advisory_unlock_shared(int4, int4) bool",
    ] {
        r.strict(signature, advisory);
    }
    r.strict("pg_advisory_unlock_all() void", |_, call| {
        call.ctx.facts.advisory_locking().advisory_unlock_all()?;
        Ok(Datum::void())
    });
}

/// The name says which: `pg_[try_]advisory_[xact_](lock|unlock)[_shared]`.
fn advisory(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let key = match args {
        [Datum::Int8(key)] => AdvisoryKey::Big(*key),
        [Datum::Int4(high), Datum::Int4(low)] => AdvisoryKey::Pair(*high, *low),
        _ => return crate::args::mismatch(args),
    };
    let name = call.bound.def.name;
    let shared = name.ends_with("_shared");
    if name.contains("unlock") {
        return Ok(Datum::Bool(call.ctx.facts.advisory_locking().advisory_unlock(key, shared)?));
    }
    let attempt = name.contains("_try_");
    let taken = call.ctx.facts.advisory_locking().advisory_lock(
        key,
        shared,
        name.contains("_xact_"),
        attempt,
    )?;
    Ok(if attempt { Datum::Bool(taken) } else { Datum::void() })
}
