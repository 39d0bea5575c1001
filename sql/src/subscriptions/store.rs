//! The rows of subscriptions. Those of its tables are written only under the lock on the subscription's.
//!
//! ```text
//! /system/feeds/subscriptions/<oid>         catalog::feeds::Subscription
//! /system/feeds/tables/<oid>/<table oid>    catalog::feeds::SubscribedTable
//! ```

use catalog::Oid;
use catalog::feeds::{SubscribedTable, Subscription};
use core_domain::{Key, KvStore, KvTransaction, Span};
use executor::execution::ExecContext;
use plan::DdlPlan;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};

const SUBSCRIPTIONS: &str = "feeds/subscriptions/";

pub(super) fn key(oid: Oid) -> Key {
    Key::system(&format!("{SUBSCRIPTIONS}{oid:010}"))
}

pub(super) fn table_key(subscription: Oid, table: Oid) -> Key {
    Key::system(&format!("feeds/tables/{subscription:010}/{table:010}"))
}

pub(super) async fn all(txn: &dyn KvTransaction) -> SqlResult<Vec<Subscription>> {
    records::read_all(txn, Span::prefix(Key::system(SUBSCRIPTIONS))).await
}

pub(super) async fn find(txn: &dyn KvTransaction, oid: Oid) -> SqlResult<Option<Subscription>> {
    records::read_record(txn, &key(oid)).await
}

pub(super) async fn lock(txn: &dyn KvTransaction, oid: Oid) -> SqlResult<Option<Subscription>> {
    records::lock_record(txn, &key(oid)).await
}

/// Before a subscription takes a name. It is also written, so that a transaction with an older snapshot fails.
pub(super) async fn lock_names(txn: &dyn KvTransaction, database: Oid) -> SqlResult<()> {
    let key = Key::system(&format!("feeds/names/{database:010}"));
    records::lock_value(txn, &key).await?;
    records::put_record(txn, key, &())
}

pub(super) fn save(txn: &dyn KvTransaction, subscription: &Subscription) -> SqlResult<()> {
    records::put_record(txn, key(subscription.oid), subscription)
}

pub(super) async fn tables(
    txn: &dyn KvTransaction,
    subscription: Oid,
) -> SqlResult<Vec<SubscribedTable>> {
    records::read_all(
        txn,
        Span::new(table_key(subscription, 0), table_key(subscription, Oid::MAX).next()),
    )
    .await
}

/// Tables that it has already keep their state.
pub(super) async fn set_tables(
    txn: &dyn KvTransaction,
    subscription: Oid,
    new: Vec<SubscribedTable>,
) -> SqlResult<()> {
    let old = tables(txn, subscription).await?;
    old.iter().try_for_each(|own| txn.delete(table_key(subscription, own.table)))?;
    for mut own in new {
        if let Ok(at) = old.binary_search_by_key(&own.table, |it| it.table) {
            own.copied = old[at].copied;
        }
        records::put_record(txn, table_key(subscription, own.table), &own)?;
    }
    Ok(())
}

/// # Errors
/// 55006 or 2BP01 if `statement` drops the database or the owner of a subscription.
pub(super) async fn refuse_drop(
    kv: &dyn KvStore,
    statement: &DdlPlan,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let (database, roles): (_, &[Oid]) = match statement {
        DdlPlan::DropDatabase { name, .. } => (ctx.catalog.database_named(name), &[]),
        DdlPlan::DropRoles { roles, .. } => (None, roles),
        _ => return Ok(()),
    };
    for own in all(&*records::begin_reading(kv).await?).await? {
        if let Some(database) = database.filter(|database| database.oid == own.database) {
            let message = format!(
                "database \"{}\" is being used by logical replication subscription",
                database.name
            );
            return Err(SqlError::new(sqlstate::OBJECT_IN_USE, message));
        }
        if roles.contains(&own.owner) {
            let message = format!(
                "role \"{}\" cannot be dropped because some objects depend on it",
                ctx.catalog.role_name(own.owner)
            );
            return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(format!("owner of subscription {}", own.name)));
        }
    }
    Ok(())
}
