//! `standby_follow`: makes this cluster a standby, or gives a standby a new connection string or delay.

use super::batch::Records;
use super::protocol::{Greeting, Link, Request};
use super::rejoin;
use super::state::{Following, Identity, Moment, Position, State};
use super::{overtaken, refusal};
use crate::backups::{dropped_at, tables_without};
use catalog::{Catalog, FIRST_NORMAL_OID};
use core_domain::history::slot_hold_key;
use core_domain::standby::read_only_key;
use core_domain::{Key, KvTransaction, ScanOptions, Span, WaitPolicy};
use jobs::{JobHost, StandbyTask, Task, store};
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Duration;
use syntax::schema::Secret;

pub(super) async fn follow(
    server: &Arc<Server>,
    user: &str,
    connection: &str,
    delay: Duration,
    discards_writes: bool,
) -> SqlResult<()> {
    let mut link = Link::connect(server, connection, None, false).await?;
    let greeting: Greeting = link.call(Request::Hello).await?;
    check_settings(server, &greeting, delay)?;
    link.primary = Some(greeting.identity.clone());
    let (txn, position) = match (State::read(server).await?, &greeting.origin) {
        (State::Standby(_), _) => go_on(server, &greeting.identity).await?,
        (state, Some(origin)) if origin.primary == Identity::of(server) => {
            let successor = &greeting.identity.cluster;
            rejoin::begin(server, &mut link, successor, origin, &state, discards_writes).await?
        }
        _ if discards_writes => {
            return Err(refusal("that cluster was not promoted from a standby of this one"));
        }
        _ => begin_copy(server, &mut link).await?,
    };
    end_slots(&*txn).await?;
    let description = format!("follow the cluster {}", greeting.identity.cluster);
    let (task, role) = (Task::Standby(StandbyTask {}), Some(user.to_owned()));
    let following = Following {
        connection: Secret(connection.to_owned()),
        delay,
        primary: greeting.identity,
        recovery: Identity::of(server).recovery,
        job: store::create(&*txn, task, description, role, &**server).await?,
        position,
        failure: None,
    };
    State::Standby(following).commit_role(server, &*txn, Records::new()).await?;
    server.start_jobs();
    server.jobs().wake();
    Ok(())
}

/// Settings are not copied, so these must fit.
fn check_settings(server: &Server, greeting: &Greeting, delay: Duration) -> SqlResult<()> {
    let is_enforced = server.settings.current().text("privileges") == "enforced";
    if greeting.are_privileges_enforced && !is_enforced {
        return Err(refusal("the primary enforces privileges, and this cluster does not")
            .with_hint("Run ALTER SYSTEM SET privileges = enforced here first."));
    }
    if delay >= greeting.hold_max {
        let message = "the delay must be shorter than the primary's backup_gc_wait_max";
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    Ok(())
}

/// Returns a transaction that has locked the state, and the position from which to follow.
async fn go_on(
    server: &Server,
    primary: &Identity,
) -> SqlResult<(Arc<dyn KvTransaction>, Position)> {
    let txn = records::begin(&*server.kv).await?;
    let State::Standby(following) = State::lock(&*txn).await? else { return Err(overtaken()) };
    if following.primary.cluster != primary.cluster {
        return Err(refusal("this cluster is the standby of another one"));
    }
    if following.primary != *primary || following.recovery != Identity::of(server).recovery {
        return Err(super::lost("one of the clusters was recovered from a lost majority"));
    }
    Ok((txn, following.position))
}

/// As [`go_on`].
async fn begin_copy(
    server: &Server,
    link: &mut Link,
) -> SqlResult<(Arc<dyn KvTransaction>, Position)> {
    // Before the primary places a hold that would be left behind.
    expect_empty(server, &*server.catalog.refresh().await?).await?;
    let txn = records::begin(&*server.kv).await?;
    if matches!(State::lock(&*txn).await?, State::Standby(_)) {
        return Err(overtaken());
    }
    let at: Moment = link.call(Request::Start).await?;
    records::lock_value(&*txn, &read_only_key()).await?;
    let catalog = server.lock_catalog(&*txn, WaitPolicy::Wait(None)).await?;
    expect_empty(server, &catalog).await?;
    Ok((txn, Position::Copying { at, from: Key::MIN }))
}

/// Rows keep the primary's keys, so no storage id may have been in use here.
async fn expect_empty(server: &Server, catalog: &Catalog) -> SqlResult<()> {
    let (kv, tables) = (&*server.kv, tables_without(Vec::new()));
    let is_permanent = |dropped: &Span| tables.iter().any(|span| span.overlaps(dropped));
    let mut is_used = catalog.next_oid() != FIRST_NORMAL_OID
        || dropped_at(kv, kv.now().await?).await?.iter().any(is_permanent);
    let (txn, mut rest) = (records::begin_reading(kv).await?, tables.first().cloned());
    while !is_used && let Some(span) = rest.take() {
        let page = txn.scan(&span, ScanOptions { rows_max: 1, ..ScanOptions::default() }).await?;
        (is_used, rest) = (!page.rows.is_empty(), page.rest);
    }
    if is_used {
        return Err(refusal("a standby must be a new cluster that has never had an object")
            .with_hint("Only a former primary can follow its successor with its data."));
    }
    Ok(())
}

/// A change log that is copied from the primary has other commit timestamps, so the slots here are lost.
async fn end_slots(txn: &dyn KvTransaction) -> SqlResult<()> {
    // A new slot takes this lock too.
    records::lock_value(txn, &read_only_key()).await?;
    txn.begin_statement(core_domain::StatementMode::Write).await?;
    for (key, _) in records::scan(txn, Span::prefix(slot_hold_key(""))).await? {
        records::lock_value(txn, &key).await?;
        txn.delete(key)?;
    }
    Ok(())
}
