//! Loads roles and schema in one transaction, with a savepoint for each statement. So one run finds all that is missing, and a
//! check leaves nothing behind. The same transaction creates the subscription, which later runs take as the sign of it.

use super::definitions::{found_on_target, skipped};
use super::dump::{self, Kind, Statement};
use super::roles::{Roles, public_part};
use super::source::{Stage, State};
use super::tables::{IS_MOVED, tables_where};
use super::{Move, connection, list, obstacles, say, show_progress, start_over, texts};
use anyhow::{Result, bail, ensure};
use pgstream::Client;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Loaded {
    /// Each with a report of its error.
    pub failed: Vec<(Statement, String)>,
    warnings: BTreeSet<String>,
}

impl Move<'_> {
    pub(super) async fn load_schema(&mut self) -> Result<()> {
        if let Some(existing) = tables_where(&mut self.target, "true").await?.first() {
            bail!("--to must be an empty database, and it has {existing}");
        }
        let objects = self.target.query("SELECT FROM pg_largeobject_metadata LIMIT 1").await?;
        ensure!(objects.is_empty(), "--to must be an empty database, and it has large objects");
        let unready = obstacles::source_flaws(&mut self.source).await?;
        let mut missing = obstacles::unsupported(&mut self.source).await?;
        let mut accepted = BTreeSet::from_iter(missing.clone());
        accepted.extend(self.target_schema(None).await?.iter().filter_map(found_on_target));
        missing.extend(obstacles::large_rows(&mut self.source, &mut self.target).await?);
        let object_names = obstacles::object_names(&mut self.source).await?;

        let roles = Roles::read(&mut self.source).await?;
        let tables = tables_where(&mut self.source, IS_MOVED).await?;
        let existing = texts(&mut self.target, "SELECT rolname FROM pg_roles").await?;
        let mut statements = dump::roles(self.options, &existing.into_iter().collect()).await?;
        statements.extend(dump::source_schema(self.options).await?);
        if roles != Roles::read(&mut self.source).await?
            || !tables.is_subset(&tables_where(&mut self.source, IS_MOVED).await?)
        {
            return Err(start_over("the source has changed during its dump"));
        }
        let Loaded { failed, mut warnings } = load(&mut self.target, &statements).await?;
        accepted.extend(failed.iter().map(|(statement, _)| skipped(statement)));
        missing.extend(failed.into_iter().map(|(_, report)| report));
        missing.extend(obstacles::unreadable(&mut self.target, &object_names).await?);
        let (loaded_roles, salts) = (Roles::read(&mut self.target).await?, roles.salts());
        let kept = roles.differences(&loaded_roles, &salts, self.options).await?;
        accepted.extend(roles.lacking(&loaded_roles));
        accepted.extend(kept.iter().map(|own| public_part(own).to_owned()));
        warnings.extend(kept);
        // An abandoned move may have left roles that the source has dropped since.
        let own_role =
            format!("the role {}", self.target.row("SELECT session_user").await?.text(0));
        warnings.extend(roles.lacking(&loaded_roles).filter(|own| !own.ends_with(&own_role)));
        warnings.extend(obstacles::warnings(&mut self.source, &mut self.target).await?);

        list("Shanghai differs:", &warnings);
        list("--stream-back would be refused:", &obstacles::to_way_back(&mut self.source).await?);
        list("The source needs what Shanghai lacks:", &missing);
        list("The source is not ready:", &unready);
        ensure!(unready.is_empty(), "nothing was changed");
        if !missing.is_empty() && !self.options.skip_unsupported {
            bail!("nothing was changed; --skip-unsupported moves the rest");
        }
        let created = tables_where(&mut self.target, IS_MOVED).await?;
        if let Some(table) = tables.difference(&created).next() {
            bail!("nothing was changed: a table cannot be skipped, and {table} is one");
        }
        let count = statements.len();
        if self.options.check {
            say(format!("Checked {count} statements of the schema. The database can be moved."));
            return Ok(());
        }
        let (name, connection) = (&self.name, self.connection_for_nodes()?);
        self.target.query(&format!("CREATE SUBSCRIPTION {name} CONNECTION {connection} PUBLICATION {name} WITH (connect = false)")).await?;
        let earlier = self.state().await?;
        let (widened, identity_indexes) =
            earlier.map(|own| (own.widened, own.identity_indexes)).unwrap_or_default();
        self.create_publication(&State {
            stage: Stage::Following,
            widened,
            identity_indexes,
            accepted,
            has_skipped: !missing.is_empty(),
            salts,
        })
        .await?;
        self.target.query("COMMIT").await?;
        say(format!("Loaded the schema: {count} statements."));
        Ok(())
    }

    /// As a literal.
    pub(super) fn connection_for_nodes(&self) -> Result<String> {
        connection::for_server(self.options.from_for_nodes.as_deref(), &self.options.from)
    }
}

/// Leaves its transaction open.
pub(super) async fn load(server: &mut Client, statements: &[Statement]) -> Result<Loaded> {
    let database = server.row("BEGIN; SELECT quote_ident(current_database())").await?;
    let mut loaded = Loaded::default();
    let wanted = statements.iter().filter(|own| own.kind != Kind::CreateDatabase);
    for (done, statement) in wanted.enumerate() {
        show_progress(&format!("Schema: statement {done} of {}", statements.len()));
        server.query("SAVEPOINT statement").await?;
        let sql = statement.sql(database.text(0));
        match server.query(&format!("{sql}; RELEASE statement")).await {
            Ok(_) => loaded.warnings.extend(server.warning.take()),
            Err(error) if error.is_transient() => return Err(error.into()),
            Err(error) => {
                let text = statement.public_text();
                let heading = text.lines().next().unwrap_or_default();
                loaded
                    .failed
                    .push((statement.clone(), format!("{error}\n      in {heading:.100}")));
                server.query("ROLLBACK TO statement; RELEASE statement").await?;
            }
        }
    }
    Ok(loaded)
}
