//! Runs the functions on large objects. They act on the transaction of their statement, as its role.

use crate::facts::Facts;
use crate::state::Session;
use core_domain::ReplicationMode;
use datum::Datum;
use executor::large_objects::{Function, in_provisional_transaction};
use sql_error::{SqlError, SqlResult, sqlstate};

pub(super) async fn call(
    session: &mut Session,
    (function, name): (Function, &str),
    args: &[Datum],
    facts: &Facts,
) -> SqlResult<Datum> {
    let txn = &mut session.txn;
    if function.writes(args) {
        if txn.read_only || txn.as_of.is_some() {
            let mode = if function == Function::Open { "INV_WRITE" } else { "" };
            let message = format!("cannot execute {name}({mode}) in a read-only transaction");
            return Err(SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, message));
        }
        if *txn.replication.get_or_insert(ReplicationMode::Quorum) != ReplicationMode::Quorum {
            return Err(in_provisional_transaction());
        }
        txn.go_by(&session.core, facts.txn.assign_id().await?);
    }
    session.core.end_reservations();
    function.call(args, facts.objects()?, &mut txn.large_objects).await
}
