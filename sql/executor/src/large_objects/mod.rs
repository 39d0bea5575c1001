//! Connects statements to the crate `large_objects`. `listing.rs` makes their rows in the system catalogs.

mod listing;

pub use large_objects::{Descriptors, Function, LargeObjects, has_any};
pub(crate) use listing::Listing;

use crate::execution::{ExecContext, Host, disk_gate};
use catalog::{Catalog, DatabaseDescriptor, Oid};
use core_domain::{Feature, KvTransaction, WaitPolicy};
use plan::{DdlPlan, LargeObjectChange};
use sql_error::{SqlError, SqlResult};

/// The large objects of `database`, as the role of `host` uses them.
pub fn of_database<'a>(
    host: &'a dyn Host,
    txn: &'a dyn KvTransaction,
    catalog: &'a Catalog,
    database: &'a DatabaseDescriptor,
    wait: WaitPolicy,
) -> LargeObjects<'a> {
    let (shared, is_upgraded) = (host.shared(), host.has_feature(Feature::LargeValues));
    let (kv, oids, rights) = (&*shared.kv, &shared.large_object_oids, host.rights());
    let disk = disk_gate(host);
    LargeObjects { txn, kv, oids, rights, is_upgraded, catalog, database, wait, disk }
}

/// # Errors
/// 3D000 if the database was dropped. 0A000 if the transaction writes provisionally.
pub fn of_statement(ctx: &ExecContext) -> SqlResult<LargeObjects<'_>> {
    if ctx.is_provisional {
        return Err(in_provisional_transaction());
    }
    let database = ctx.catalog.database(ctx.database);
    let database = database.ok_or_else(|| SqlError::no_database(&ctx.database.to_string()))?;
    Ok(of_database(&*ctx.host, &*ctx.txn, &ctx.catalog, database, ctx.wait()))
}

pub fn in_provisional_transaction() -> SqlError {
    SqlError::unsupported("changing a large object in a transaction whose writes are provisional")
}

/// What a DDL statement does to large objects.
pub enum Change {
    Named(Vec<Oid>, LargeObjectChange),
    Reassign { roles: Vec<Oid>, to: Oid },
    DropOwned(Vec<Oid>),
    DropRoles(Vec<Oid>),
}

impl Change {
    pub fn of(plan: &DdlPlan, ctx: &ExecContext) -> Option<Self> {
        match plan {
            DdlPlan::LargeObjects(oids, change) => Some(Self::Named(oids.clone(), change.clone())),
            _ if !ctx.host.has_feature(Feature::LargeValues) => None,
            DdlPlan::ReassignOwned { roles, to } => {
                Some(Self::Reassign { roles: roles.clone(), to: *to })
            }
            DdlPlan::DropOwned { roles, .. } => Some(Self::DropOwned(roles.clone())),
            DdlPlan::DropRoles { roles, .. } if !roles.is_empty() => {
                Some(Self::DropRoles(roles.clone()))
            }
            _ => None,
        }
    }

    /// `ctx` has the catalog from before the statement.
    pub async fn carry_out(&self, ctx: &ExecContext) -> SqlResult<()> {
        let objects = of_statement(ctx)?;
        match self {
            Self::Named(oids, change) => {
                for oid in oids {
                    if let Some(warning) = objects.change(*oid, change).await? {
                        ctx.host.notice(warning);
                    }
                }
                Ok(())
            }
            Self::Reassign { roles, to } => objects.reassign(roles, *to).await,
            Self::DropOwned(roles) => objects.drop_owned(roles).await,
            Self::DropRoles(roles) => objects.refuse_if_used(roles).await,
        }
    }
}
