//! The transaction in which CREATE, ALTER or DROP SUBSCRIPTION runs.

use crate::server::services::SubscriptionStatement;
use crate::state::Session;
use crate::state::transaction::Block;
use core_domain::time::cluster_micros;
use core_domain::{AuditKind, ReplicationMode, StatementMode};
use futures::future::BoxFuture;
use plan::Tag;
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::options::SubscriptionAction;

pub(super) fn subscription_command<'a>(
    session: &'a mut Session,
    name: &'a str,
    action: &'a SubscriptionAction,
    options: &'a [(String, String)],
    tag: Tag,
) -> BoxFuture<'a, SqlResult<()>> {
    Box::pin(async move {
        let (core, limits, is_alone) =
            (session.core.clone(), session.limits(), session.txn.block == Block::None);
        if is_alone {
            session.start_transaction(cluster_micros());
            // The job changes the subscription's row all the time.
            session.txn.isolation = core_domain::IsolationLevel::ReadCommitted;
        }
        let done = tokio::select! {
            biased;
            done = change_subscription(session, name, action, options, tag) => done,
            error = core.limit_reached(limits) => Err(error),
        };
        match (is_alone, &done) {
            (true, Ok(())) => Box::pin(session.commit()).await?,
            (true, Err(_)) => session.abort().await,
            (false, _) => {}
        }
        session.server.look_for_jobs();
        done
    })
}

async fn change_subscription(
    session: &mut Session,
    name: &str,
    action: &SubscriptionAction,
    options: &[(String, String)],
    tag: Tag,
) -> SqlResult<()> {
    if session.txn.read_only {
        return Err(SqlError::new(
            sqlstate::READ_ONLY_SQL_TRANSACTION,
            format!("cannot execute {} in a read-only transaction", tag.0),
        ));
    }
    if *session.txn.replication.get_or_insert(ReplicationMode::Quorum)
        == ReplicationMode::Provisional
    {
        return Err(SqlError::unsupported(format!(
            "{} in a transaction whose writes are provisional",
            tag.0
        )));
    }
    let (catalog, txn) =
        (session.catalog_for_checks().await?, session.txn.open(&session.server).await?);
    txn.begin_statement(StatementMode::Write).await?;
    session.txn.snapshot_catalog.get_or_insert_with(|| catalog.clone());
    session.txn.at_commit.audit.push((
        AuditKind::Ddl,
        format!("in database \"{}\" ran {} \"{name}\"", session.core.database, tag.0),
    ));
    let statement = SubscriptionStatement { name, action, options, tag };
    session
        .server
        .services
        .subscriptions
        .get()?
        .execute(&session.caller(), txn, catalog, statement)
        .await
}
