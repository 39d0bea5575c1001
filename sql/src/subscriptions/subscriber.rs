//! The session in which a subscription's job writes. It is the subscription owner's, in the replication role `replica`.
//!
//! A table's own code, such as its triggers, runs as the table's owner. Otherwise that role could act as the subscription's owner.

use catalog::deparse::qualified;
use catalog::feeds::Subscription;
use catalog::{Catalog, Oid, Privileges, Rights, Securable, TableDescriptor};
use executor::change_log::{Record, log_of};
use executor::execution::ExecContext;
use expr::Expr;
use futures::future::BoxFuture;
use plan::{CopyDirection, CopyPlan, Plan};
use session::{Server, Session};
use settings::{Delegate, Effective};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

const SETTINGS: [(&str, &str); 3] =
    [("session_replication_role", "replica"), ("lock_timeout", "0"), ("search_path", "")];

pub(super) fn for_subscription<'a>(
    server: &'a Arc<Server>,
    subscription: &'a Subscription,
) -> BoxFuture<'a, SqlResult<Session>> {
    Box::pin(async move {
        let name = format!("subscription {}", subscription.name);
        let mut settings = SETTINGS.to_vec();
        // The functions of a mirror's indexes and generated columns find names as they do for a client.
        settings.retain(|(name, _)| !(subscription.options.is_mirror && *name == "search_path"));
        let mut session =
            Session::for_job(server, subscription.owner, subscription.database, name, &settings)
                .await?;
        session.is_subscriber = true;
        Ok(session)
    })
}

/// Holds a table, and plans a COPY into its quoted `columns`.
///
/// # Errors
/// 42501; 0A000 under row security; 42703 for a column that the table lacks.
pub(super) fn hold_subscribed<'a>(
    session: &'a mut Session,
    subscription: &'a Subscription,
    table: Oid,
    columns: &'a str,
) -> BoxFuture<'a, SqlResult<(CopyPlan, Arc<ExecContext>)>> {
    Box::pin(async move {
        let catalog = session.catalog().await?;
        let known = subscribed(&catalog, table)?;
        let name = qualified(&catalog, known.schema, &known.name);
        let sql = match columns {
            "" => format!("COPY {name} FROM STDIN (DEFAULT 'default')"),
            _ => format!("COPY {name} ({columns}) FROM STDIN"),
        };
        let (plan, ctx) = session.begin_unchecked(&sql).await?;
        let held = subscribed(&ctx.catalog, table)?;
        let (Plan::Copy(copy), true) =
            (&plan.planned.plan, qualified(&ctx.catalog, held.schema, &held.name) == name)
        else {
            return Err(SqlError::new(
                sqlstate::SERIALIZATION_FAILURE,
                "a subscribed table was renamed",
            ));
        };
        authorize_subscriber(session.effective(), subscription, held, &ctx.catalog)?;
        mark_replicated(session, held, &ctx.catalog)?;
        let owner = ctx.owner_of(held);
        let mut role = owner.role;
        if subscription.options.runs_as_owner {
            role = subscription.owner;
            for own in ctx.catalog.partition_tree(table) {
                session.core().settings.lock().trust_table_owner(own.owner);
            }
        }
        let role = ctx.weakened_by_domains(role, held);
        let mut copy = CopyPlan::clone(copy);
        if columns.is_empty() {
            read_no_columns(&mut copy);
        }
        if subscription.options.is_mirror
            && let CopyDirection::From(from) = &mut copy.direction
        {
            // A row may be older than a NOT VALID check, or have passed at another time.
            from.checks.clear();
        }
        Ok((copy, ctx.acting_for(Delegate { role, ..owner })))
    })
}

pub(super) fn truncate_subscribed<'a>(
    session: &'a mut Session,
    subscription: &'a Subscription,
    tables: &'a [Oid],
    restarts: bool,
) -> BoxFuture<'a, SqlResult<()>> {
    Box::pin(async move {
        let (catalog, mut names) = (session.catalog().await?, Vec::new());
        for oid in tables {
            let table = subscribed(&catalog, *oid)?;
            authorize_subscriber(session.effective(), subscription, table, &catalog)?;
            mark_replicated(session, table, &catalog)?;
            let only = if table.is_partitioned() { "" } else { "ONLY" };
            names.push(format!("{only} {}", qualified(&catalog, table.schema, &table.name)));
        }
        if names.is_empty() {
            return Ok(());
        }

        let sql = format!(
            "TRUNCATE {} {}",
            names.join(", "),
            if restarts { "RESTART IDENTITY" } else { "" }
        );
        let prepared = session.prepare(&sql, &[]).await?;
        session.execute(&prepared, Vec::new()).await.map(drop)
    })
}

fn authorize_subscriber(
    effective: &Effective,
    subscription: &Subscription,
    table: &TableDescriptor,
    catalog: &Catalog,
) -> SqlResult<()> {
    if !effective.identity.actor.is_enforced {
        return Ok(());
    }
    let mut rights = Rights::of(subscription.owner, table.database, catalog);
    let is_superuser = rights.is_unrestricted();
    if !subscription.options.runs_as_owner {
        if !rights.may_become(table.owner, catalog) {
            let [from, to] = [subscription.owner, table.owner].map(|role| catalog.role_name(role));
            return Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("role \"{from}\" cannot SET ROLE to \"{to}\""),
            ));
        }
        rights = Rights::of(table.owner, table.database, catalog);
    }
    if is_superuser {
        return Ok(());
    }
    if rights.is_bound_by_policies(table, catalog) {
        let message = format!(
            "cannot replicate into relation with row-level security enabled: \"{}\"",
            table.name
        );
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    // SELECT, because errors show the values of rows.
    let needed = [Privileges::SELECT, Privileges::INSERT, Privileges::UPDATE, Privileges::DELETE];
    needed
        .into_iter()
        .try_for_each(|own| rights.require(own, Securable::Relation(table.oid), catalog))
}

/// For consumers with `origin = none`. A trigger may write to any published table.
fn mark_replicated(session: &Session, table: &TableDescriptor, catalog: &Catalog) -> SqlResult<()> {
    match log_of(table.database, catalog).zip(session.txn.kv.as_deref()) {
        Some((log, txn)) => Record::Replicated.append_to(log, txn),
        None => Ok(()),
    }
}

/// COPY has no syntax for an empty list of columns. With the option DEFAULT, its plan has the defaults of all.
fn read_no_columns(plan: &mut CopyPlan) {
    plan.options.default = None;
    let CopyDirection::From(from) = &mut plan.direction else { return };
    for (ordinal, field) in from.columns.drain(..).zip(from.fields.drain(..)) {
        let null = Expr::null(from.table.columns[ordinal].ty.clone());
        from.project[ordinal] = field.default.unwrap_or(null);
    }
}

fn subscribed(catalog: &Catalog, table: Oid) -> SqlResult<&Arc<TableDescriptor>> {
    catalog
        .table(table)
        .ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_TABLE, "a subscribed table was dropped"))
}
