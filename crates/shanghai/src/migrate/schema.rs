//! Loads roles and schema in one transaction, with a savepoint for each statement. So one run finds all that is missing, and a
//! check leaves nothing behind. The same transaction creates the subscription, which later runs take as the sign of it.

use super::source::USER_RELATIONS;
use super::{Move, dump, parse_url, say, show_progress};
use anyhow::{Result, bail, ensure};
use pgstream::literal;
use std::collections::BTreeSet;

impl Move<'_> {
    pub(super) async fn load_schema(&mut self) -> Result<()> {
        let existing = self
            .target
            .row(&format!("SELECT c.oid::regclass FROM {USER_RELATIONS} LIMIT 1"))
            .await?;
        ensure!(
            existing.get(0).is_none(),
            "--to must be an empty database, and it has {}",
            existing.text(0)
        );
        let (unready, mut missing) = (self.source_flaws().await?, self.unpublished_data().await?);
        let roles = self.target.query("SELECT rolname FROM pg_roles").await?;
        let mut statements =
            dump::roles(self.options, &roles.iter().map(|row| row.text(0).to_owned()).collect())
                .await?;
        let database = self.target.row("SELECT quote_ident(current_database())").await?;
        statements.extend(dump::schema(self.options, database.text(0)).await?);
        let mut warnings = BTreeSet::from_iter(self.collation_warning().await?);
        self.target.query("BEGIN").await?;
        for (done, statement) in statements.iter().enumerate() {
            show_progress(&format!("Schema: statement {done} of {}", statements.len()));
            self.target.query("SAVEPOINT statement").await?;
            match self.target.query(&format!("{statement}; RELEASE statement")).await {
                Ok(_) => warnings.extend(self.target.warning.take()),
                Err(error) if error.is_transient() => return Err(error.into()),
                Err(error) => {
                    // A literal may be a password.
                    missing.push(format!(
                        "{error}\n      in {:.100}",
                        statement.split(['\n', '\'']).next().unwrap_or_default()
                    ));
                    self.target.query("ROLLBACK TO statement; RELEASE statement").await?;
                }
            }
        }
        list("Shanghai differs:", &warnings);
        list("The source needs what Shanghai lacks:", &missing);
        list("The source is not ready:", &unready);
        ensure!(unready.is_empty(), "nothing was changed");
        if !missing.is_empty() && !self.options.skip_unsupported {
            bail!("nothing was changed; --skip-unsupported moves the rest");
        }
        if self.options.check {
            say(format!(
                "Checked {} statements of the schema. The database can be moved.",
                statements.len()
            ));
            return Ok(());
        }
        let tables = format!(
            "SELECT c.oid::regclass FROM {USER_RELATIONS} AND relkind = 'r' AND relpersistence = 'p'"
        );
        let created = self.target.query(&tables).await?;
        if let Some(table) =
            self.source.query(&tables).await?.iter().find(|table| !created.contains(table))
        {
            bail!("nothing was changed: a table cannot be skipped, and {} is one", table.text(0));
        }
        let (name, connection) = (&self.name, self.connection_for_nodes()?);
        self.target.query(&format!("CREATE SUBSCRIPTION {name} CONNECTION {connection} PUBLICATION {name} WITH (connect = false); COMMIT")).await?;
        say(format!("Loaded the schema: {} statements.", statements.len()));
        Ok(())
    }

    /// As a literal.
    pub(super) fn connection_for_nodes(&self) -> Result<String> {
        Ok(literal(
            &parse_url(self.options.from_for_nodes.as_ref().unwrap_or(&self.options.from))?
                .to_secret_string(),
        ))
    }

    async fn source_flaws(&mut self) -> Result<Vec<String>> {
        let flaws = "SELECT flaw FROM (VALUES
            (current_setting('server_version_num')::int < 150000, 'it must be PostgreSQL 15 or later'),
            (current_setting('wal_level') <> 'logical', 'it needs wal_level = logical, and a restart'),
            (pg_is_in_recovery(), 'it is a standby'),
            (current_setting('max_replication_slots')::int < (SELECT count(*) + 2 FROM pg_replication_slots), 'it needs two free replication slots')
            ) AS checks (applies, flaw) WHERE applies";
        // With the move's publication, PostgreSQL 18 would refuse the updates of these tables.
        let generated = format!(
    "SELECT DISTINCT c.oid::regclass || ' needs a replica identity without generated columns' FROM pg_attribute a, {USER_RELATIONS}
             AND attrelid = c.oid AND relkind = 'r' AND relpersistence = 'p' AND attgenerated <> '' AND NOT attisdropped
             AND coalesce((SELECT attnum = ANY (indkey) FROM pg_index WHERE indexrelid = pg_get_replica_identity_index(c.oid)),
                          current_setting('server_version_num')::int >= 180000)"
);
        Ok(self
            .source
            .query(&format!("{flaws} UNION ALL {generated}"))
            .await?
            .iter()
            .map(|row| row.text(0).to_owned())
            .collect())
    }

    async fn unpublished_data(&mut self) -> Result<Vec<String>> {
        let unpublished = format!(
            "SELECT 'PostgreSQL does not publish the rows of the unlogged table ' || c.oid::regclass FROM {USER_RELATIONS} AND relkind = 'r' AND relpersistence = 'u'
             UNION ALL SELECT 'large objects are not supported' WHERE EXISTS (SELECT FROM pg_largeobject_metadata)"
        );
        Ok(self
            .source
            .query(&unpublished)
            .await?
            .iter()
            .map(|row| row.text(0).to_owned())
            .collect())
    }

    async fn collation_warning(&mut self) -> Result<Option<String>> {
        let order = "SELECT string_agg(word, ' ' ORDER BY word) FROM unnest(ARRAY['a', 'B', 'z', 'ä']) word";
        let differs = self.source.row(order).await? != self.target.row(order).await?;
        Ok(differs.then(|| "the two databases sort text differently: create the target with the source's locale".to_owned()))
    }
}

fn list<'a>(title: &str, items: impl IntoIterator<Item = &'a String>) {
    for (at, item) in items.into_iter().enumerate() {
        if at == 0 {
            say(title);
        }
        say(format!("  - {item}"));
    }
}
