//! Compares all but the rows, both ways: the roles, and every statement of the two schema dumps.
//!
//! Equal schemas can have different dumps. The servers spell some definitions differently, and even PostgreSQL prints
//! `v IN ('a', 'b')` in another way after a restore. So if the dumps differ, each is loaded into a scratch database on Shanghai and
//! dumped again, and those dumps decide.

use super::dump::{self, Kind, Statement};
use super::roles::{Roles, public_part};
use super::source::State;
use super::tables::tables_where;
use super::{Move, connect, list, obstacles, parse_url, schema, show_progress};
use anyhow::{Context, Result, ensure};
use pgstream::{ConnInfo, Mode};
use std::collections::BTreeSet;

/// Of one side.
#[derive(PartialEq, Eq)]
pub(super) struct Definitions {
    schema: Vec<Statement>,
    roles: Roles,
    unsupported: Vec<String>,
}

impl Move<'_> {
    /// Returns whether a side has changed since the last comparison.
    pub(super) async fn compare_definitions(&mut self) -> Result<bool> {
        show_progress("Comparing the schemas and the roles");
        let source = self.source_definitions().await?;
        let (schema, roles) =
            (self.target_schema(None).await?, Roles::read(&mut self.target).await?);
        let both = [source, Definitions { schema, roles, unsupported: Vec::new() }];
        if self.compared_definitions.as_ref() == Some(&both) {
            return Ok(false);
        }
        let ([source, target], state) = (&both, self.current_state().await?);
        let mut found = source.unsupported.clone();
        found.extend(source.roles.differences(&target.roles, &state.salts, self.options).await?);
        found.extend(source.roles.lacking(&target.roles));
        found.retain(|own| !state.accepted.contains(public_part(own)));
        found.extend(self.schema_differences(&source.schema, &target.schema, &state).await?);
        list("The two sides differ:", &found);
        ensure!(
            found.is_empty() || self.options.allow_differences,
            "the two sides differ: make the same changes on both and run this command again, or give --allow-differences"
        );
        self.compared_definitions = Some(both);
        Ok(true)
    }

    pub(super) async fn is_source_as_compared(&mut self) -> Result<bool> {
        let now = self.source_definitions().await?;
        let lasting = |side: &Definitions| {
            let all =
                side.schema.iter().filter(|own| own.kind != Kind::Setting).map(|own| own.sql("d"));
            // The pause itself has made this setting.
            BTreeSet::from_iter(all.filter(|sql| {
                !sql.starts_with("ALTER DATABASE d SET default_transaction_read_only ")
            }))
        };
        Ok(self.compared_definitions.as_ref().is_some_and(|[then, _]| {
            lasting(then) == lasting(&now)
                && then.roles == now.roles
                && then.unsupported == now.unsupported
        }))
    }

    /// Of the target, or of another `database` of its cluster.
    pub(super) async fn target_schema(&mut self, database: Option<&str>) -> Result<Vec<Statement>> {
        let info = self.target_info(database)?;
        // pg_dump refuses a server that is newer than itself.
        let number: u32 = self.source.row("SHOW server_version_num").await?.parse(0)?;
        let version = if number >= 180_000 { 18 } else { 15 };
        let options =
            format!("{} -c postgresql_version={version}", info.get("options").unwrap_or_default());
        dump::schema(self.options, &info.with("options", &options), &[]).await
    }

    /// Returns its name.
    pub(super) async fn drop_scratch(&mut self) -> Result<String> {
        let own = "SELECT 'shanghai_migrate_scratch_' || oid FROM pg_database WHERE datname = current_database()";
        let name: String = self.target.row(own).await?.parse(0)?;
        let is_template = format!("SELECT datistemplate FROM pg_database WHERE datname = '{name}'");
        for found in self.target.query(&is_template).await? {
            if found.text(0) == "t" {
                self.target.query(&format!("ALTER DATABASE {name} IS_TEMPLATE false")).await?;
            }
            self.target.query(&format!("DROP DATABASE {name} WITH (FORCE)")).await?;
        }
        Ok(name)
    }

    async fn source_definitions(&mut self) -> Result<Definitions> {
        Ok(Definitions {
            schema: dump::source_schema(self.options).await?,
            roles: Roles::read(&mut self.source).await?,
            unsupported: obstacles::unsupported(&mut self.source).await?,
        })
    }

    fn target_info(&self, database: Option<&str>) -> Result<ConnInfo> {
        let mut info = parse_url(&self.options.to)?;
        if let Some(name) = database {
            info = info.with("dbname", name);
        }
        let options = format!("{} -c consistency=strong", info.get("options").unwrap_or_default());
        Ok(info.with("options", options.trim_start()))
    }

    async fn schema_differences(
        &mut self,
        source: &[Statement],
        target: &[Statement],
        state: &State,
    ) -> Result<Vec<String>> {
        let oids = Vec::from_iter(state.widened.iter().map(|(oid, _)| oid.to_string())).join(",");
        let is_widened = format!("c.oid = ANY ('{{{oids}}}') AND relreplident = 'f'");
        let widened = tables_where(&mut self.source, &is_widened).await?;
        let counts = |own: &&Statement| match &own.kind {
            Kind::Setting | Kind::CreateDatabase => false,
            Kind::ReplicaIdentity(table) => !widened.contains(table),
            Kind::Definition => true,
        };
        let compare = |source: &[Statement], target: &[Statement]| {
            let [source, target] = [source, target].map(|all| {
                BTreeSet::from_iter(
                    all.iter().filter(counts).map(Statement::without_not_null_names),
                )
            });
            let (there, mut here) = (&source - &target, &target - &source);
            here.retain(|own| {
                found_on_target(own).is_none_or(|key| !state.accepted.contains(&key))
            });
            [describe("the source", &there, &here), describe("Shanghai", &here, &there)].concat()
        };
        if compare(source, target).is_empty() {
            return Ok(Vec::new());
        }
        let create = target.iter().find(|own| own.kind == Kind::CreateDatabase);
        let create = create.context("pg_dump has left out CREATE DATABASE")?;
        let (source, mut failures) = self.reload(create, source, state).await?;
        if compare(&source, target).is_empty() {
            return Ok(failures);
        }
        let (target, more) = self.reload(create, target, state).await?;
        failures.extend(more);
        Ok([compare(&source, &target), failures].concat())
    }

    /// Returns the dump of a database that has loaded `statements`, and the errors of those that the move has not skipped.
    async fn reload(
        &mut self,
        create: &Statement,
        statements: &[Statement],
        state: &State,
    ) -> Result<(Vec<Statement>, Vec<String>)> {
        let name = self.drop_scratch().await?;
        self.target.query(&create.sql(&name)).await?;
        let mut scratch =
            connect(&self.target_info(Some(&name))?.to_secret_string(), Mode::Sql).await?;
        let mut failed = schema::load(&mut scratch, statements).await?.failed;
        scratch.query("COMMIT").await?;
        drop(scratch);
        let dumped = self.target_schema(Some(&name)).await?;
        self.drop_scratch().await?;
        failed.retain(|(statement, _)| !state.accepted.contains(&skipped(statement)));
        Ok((dumped, failed.into_iter().map(|(_, report)| report).collect()))
    }
}

/// How [`State::accepted`] lists a statement that did not load.
pub(super) fn skipped(statement: &Statement) -> String {
    format!("skipped: {}", statement.public_text())
}

/// How it lists one that the target had before the move.
pub(super) fn found_on_target(statement: &Statement) -> Option<String> {
    (statement.kind == Kind::Definition).then(|| format!("found: {:.200}", statement.public_text()))
}

/// Shows each of `own` without the lines that it shares with one of `others` that begins alike.
fn describe(side: &str, own: &BTreeSet<Statement>, others: &BTreeSet<Statement>) -> Vec<String> {
    let lines = |statement: &Statement| {
        let sql = statement.sql("...");
        Vec::from_iter(sql.lines().map(|line| line.trim().trim_end_matches(',').to_owned()))
    };
    let mut shared = BTreeSet::new();
    for other in others.iter().map(lines) {
        shared.extend(other[1..].iter().map(|line| (other[0].clone(), line.clone())));
    }
    let sentences = own.iter().map(lines).map(|own| {
        let is_shared = |line: &String| shared.contains(&(own[0].clone(), line.clone()));
        let mut shown = Vec::from_iter(
            own.iter().map(|line| if is_shared(line) { "..." } else { line.as_str() }),
        );
        shown.dedup();
        format!("only on {side}: {:.300}", shown.join(" "))
    });
    sentences.collect()
}
