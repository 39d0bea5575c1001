//! A subscription's connection to its publisher. What the publisher says is quoted before it goes into a local statement.

use catalog::feeds::Subscription;
use catalog::{Catalog, Relation, Rights, TableDescriptor};
use datum::Lsn;
use pgstream::{Client, ConnInfo, Mode, TextRow, identifier, literal};
use session::Server;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

pub(crate) struct Publisher {
    pub client: Client,
}

/// A table as the subscription's publications send it.
#[derive(Clone, Default)]
pub(crate) struct PublishedTable {
    pub schema: String,
    pub name: String,
    is_partitioned: bool,
    /// By their numbers.
    pub columns: BTreeMap<i32, String>,
    /// The publisher's own SQL, from each publication.
    filters: BTreeSet<String>,
}

/// # Errors
/// 42601; 2F003 or 42501 if a role that is no superuser would log in with the server's own identity or files.
pub(super) fn connection_of(
    subscription: &Subscription,
    is_superuser: bool,
) -> SqlResult<ConnInfo> {
    let mut info: ConnInfo = subscription.connection.0.parse()?;
    info.requires_password = !is_superuser && subscription.options.requires_password;
    if info.requires_password && info.get("password").is_none() {
        return Err(SqlError::new(
            sqlstate::PROHIBITED_SQL_STATEMENT_ATTEMPTED,
            "password is required",
        )
        .with_detail("Non-superusers must provide a password in the connection string."));
    }
    if info.requires_password && info.names_files() {
        return Err(SqlError::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            "only a superuser may name files in a connection string",
        ));
    }
    Ok(info)
}

/// # Errors
/// 42P01, 42809.
pub(super) fn local_table<'a>(
    catalog: &'a Catalog,
    database: u32,
    schema: &str,
    name: &str,
) -> SqlResult<&'a Arc<TableDescriptor>> {
    match catalog.schema_oid(database, schema).and_then(|schema| catalog.relation(schema, name)) {
        Some(Relation::Table(table)) if table.is_publishable() => Ok(table),
        Some(_) => Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("cannot use relation \"{schema}.{name}\" as logical replication target"),
        )),
        None => Err(SqlError::new(
            sqlstate::UNDEFINED_TABLE,
            format!("relation \"{schema}.{name}\" does not exist"),
        )),
    }
}

impl Publisher {
    pub async fn connect(
        server: &Server,
        subscription: &Subscription,
        mode: Mode,
    ) -> SqlResult<Self> {
        let catalog = server.catalog.current().await?;
        let is_superuser = server.settings.current().text("privileges") == "open"
            || Rights::of(subscription.owner, subscription.database, &catalog).is_unrestricted();
        let info = connection_of(subscription, is_superuser)?;
        let info = info
            .or("application_name", &subscription.name)
            .or("user", &catalog.role_name(subscription.owner));
        match Client::connect(&info, mode, server.config.dialer.as_ref()).await {
            Ok(client) => Ok(Self { client }),
            Err(error) => Err(SqlError::new(
                if error.sqlstate == sqlstate::PROHIBITED_SQL_STATEMENT_ATTEMPTED {
                    sqlstate::PROHIBITED_SQL_STATEMENT_ATTEMPTED
                } else {
                    sqlstate::CONNECTION_FAILURE
                },
                format!("could not connect to the publisher: {error}"),
            )),
        }
    }

    /// Returns its start, and the name of its snapshot if `options` export one. `persistence` is TEMPORARY or empty.
    pub async fn create_slot(
        &mut self,
        name: &str,
        persistence: &str,
        options: &str,
    ) -> SqlResult<(Lsn, String)> {
        let command = format!(
            "CREATE_REPLICATION_SLOT {} {persistence} LOGICAL pgoutput ({options})",
            identifier(name)
        );
        let row = self.client.row(&command).await?;
        Ok((row.parse(1)?, row.text(2).to_owned()))
    }

    /// Returns whether it was there.
    pub async fn drop_slot(&mut self, name: &str) -> SqlResult<bool> {
        match self.client.query(&format!("DROP_REPLICATION_SLOT {} WAIT", identifier(name))).await {
            Err(error) if error.sqlstate == sqlstate::UNDEFINED_OBJECT => Ok(false),
            dropped => Ok(dropped.map(|_| true)?),
        }
    }

    /// Of the subscription's slot.
    pub async fn confirmed_position(&mut self, subscription: &Subscription) -> SqlResult<Lsn> {
        let slot = subscription.slot.as_deref().unwrap_or_default();
        let sql = format!(
            "SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = {}",
            literal(slot)
        );
        let missing = |_| {
            SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("replication slot \"{slot}\" does not exist on the publisher"),
            )
        };
        self.client.row(&sql).await?.parse(0).map_err(missing)
    }

    pub async fn missing_publications<'a>(
        &mut self,
        names: &'a [String],
    ) -> SqlResult<Vec<&'a String>> {
        let rows = self.client.query("SELECT pubname FROM pg_publication").await?;
        Ok(names.iter().filter(|name| rows.iter().all(|row| row.text(0) != *name)).collect())
    }

    pub async fn tables(&mut self, publications: &[String]) -> SqlResult<Vec<PublishedTable>> {
        // Before version 18, the view may list generated columns, which are never sent.
        let columns = format!(
            "SELECT c.oid, n.nspname, c.relname, c.relkind, t.rowfilter, a.attnum, a.attname
             FROM pg_publication_tables t
             JOIN pg_namespace n ON n.nspname = t.schemaname
             JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
             LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attname = ANY (t.attnames)
                 AND (a.attgenerated = '' OR current_setting('server_version_num')::int >= 180000)
             WHERE t.pubname IN ({})",
            Vec::from_iter(publications.iter().map(|name| literal(name))).join(", ")
        );
        let mut tables = BTreeMap::<u32, PublishedTable>::new();
        for row in self.client.query(&columns).await? {
            let table = tables.entry(row.parse(0)?).or_default();
            (table.schema, table.name, table.is_partitioned) =
                (row.parse(1)?, row.parse(2)?, row.text(3) == "p");
            table.filters.insert(format!("({})", row.get(4).unwrap_or("true")));
            if let Some(name) = row.get(6) {
                table.columns.insert(row.parse(5)?, name.to_owned());
            }
        }
        let links = self.client.query("SELECT inhrelid, inhparent FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid WHERE relispartition").await?;
        let parents: HashMap<u32, u32> =
            links.iter().map(|row| Ok((row.parse(0)?, row.parse(1)?))).collect::<SqlResult<_>>()?;
        // One publication may have a partition, and another its root.
        let comes_with_ancestor = |oid: &u32| {
            std::iter::successors(parents.get(oid), |own| parents.get(own))
                .take(parents.len())
                .any(|own| tables.contains_key(own))
        };
        Ok(tables
            .iter()
            .filter(|(oid, _)| !comes_with_ancestor(oid))
            .map(|(_, table)| table.clone())
            .collect())
    }

    /// What the table's name means at this connection's snapshot: its columns, its partitions, and the storage of each.
    pub async fn layout(&mut self, table: &PublishedTable) -> SqlResult<Vec<TextRow>> {
        let sql = format!(
            "WITH RECURSIVE root AS (
                 SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = {} AND c.relname = {}
             ), tree AS (
                 SELECT oid FROM root
                 UNION ALL SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = tree.oid WHERE {} AND NOT inhdetachpending
             )
             SELECT c.oid, 0, '', c.relfilenode FROM pg_class c JOIN tree ON c.oid = tree.oid
             UNION ALL SELECT attrelid, attnum, attname::text, atttypid FROM pg_attribute JOIN root ON attrelid = root.oid WHERE attnum > 0
             ORDER BY 1, 2",
            literal(&table.schema),
            literal(&table.name),
            table.is_partitioned,
        );
        Ok(self.client.query(&sql).await?)
    }

    /// # Errors
    /// 55000 if the stream would lack changes: the slot is past the subscription, or a publication is missing.
    pub async fn start(&mut self, subscription: &Subscription) -> SqlResult<()> {
        let Subscription { applied, options, publications, .. } = subscription;
        let slot = subscription.slot.as_deref().unwrap_or_default();
        if let Some(name) = self.missing_publications(publications).await?.first() {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("publication \"{name}\" does not exist on the publisher"),
            ));
        }
        let confirmed = self.confirmed_position(subscription).await?;
        if *applied > self.client.row("IDENTIFY_SYSTEM").await?.parse(2)? {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("the subscription is at {applied}, which the publisher has not reached"),
            )
            .with_detail("The publisher is another server, or has lost transactions."));
        }
        if applied.0 > 0 && confirmed > *applied && subscription.skip != Some(confirmed) {
            let message = format!(
                "replication slot \"{slot}\" is at {confirmed}, and the subscription only at {applied}"
            );
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(format!("To go on without the changes in between, run ALTER SUBSCRIPTION ... SKIP (lsn = '{confirmed}').")));
        }
        let command = format!(
            "START_REPLICATION SLOT {} LOGICAL {applied} (proto_version '1', publication_names {}, binary '{}'{})",
            identifier(slot),
            literal(&name_list(publications)),
            options.is_binary,
            if options.skips_replicated { ", origin 'none'" } else { "" },
        );
        Ok(self.client.start_copy(&command).await?)
    }
}

impl PublishedTable {
    /// For the publisher.
    pub fn copy_statement(&self) -> String {
        format!("COPY ({}) TO STDOUT", self.select("true"))
    }

    /// For the publisher: the published rows that meet `condition`.
    pub fn select(&self, condition: &str) -> String {
        format!(
            "SELECT {} FROM {} {}.{} WHERE ({}) AND ({condition})",
            name_list(self.columns.values()),
            if self.is_partitioned { "" } else { "ONLY" },
            identifier(&self.schema),
            identifier(&self.name),
            Vec::from_iter(self.filters.iter().map(String::as_str)).join(" OR "),
        )
    }
}

pub(super) fn name_list<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    Vec::from_iter(names.into_iter().map(|name| identifier(name))).join(", ")
}
