//! The roles of one server, in a form that can be compared with the other's.

use super::{Options, connect_to_target};
use anyhow::Result;
use pgstream::{Client, literal};
use std::collections::{BTreeMap, BTreeSet};

/// Rows of a role, a property and its value. PostgreSQL 15 has no options for each membership but ADMIN.
const PROPERTIES: &str = "
    SELECT rolname, property, value FROM pg_roles r, LATERAL (VALUES
        ('SUPERUSER', rolsuper::text), ('INHERIT', rolinherit::text), ('CREATEROLE', rolcreaterole::text), ('CREATEDB', rolcreatedb::text),
        ('LOGIN', rolcanlogin::text), ('REPLICATION', rolreplication::text), ('BYPASSRLS', rolbypassrls::text),
        ('CONNECTION LIMIT', rolconnlimit::text), ('VALID UNTIL', nullif(rolvaliduntil::text, 'infinity'))) v (property, value);
    SELECT rolname, 'COMMENT', shobj_description(oid, 'pg_authid') FROM pg_roles WHERE rolname !~ '^pg_';
    SELECT rolname, 'SET ' || lower(split_part(setting, '=', 1)), substr(setting, strpos(setting, '=') + 1) FROM pg_roles, unnest(rolconfig) setting;
    SELECT r.rolname, 'membership in ' || g.rolname, format('ADMIN %s, INHERIT %s, SET %s', bool_or(admin_option)::text,
        bool_or(coalesce((to_jsonb(m) ->> 'inherit_option')::bool, r.rolinherit))::text, bool_or(coalesce((to_jsonb(m) ->> 'set_option')::bool, true))::text)
    FROM pg_auth_members m JOIN pg_roles r ON r.oid = member JOIN pg_roles g ON g.oid = roleid GROUP BY 1, 2";

#[derive(Default, PartialEq, Eq)]
pub(super) struct Roles(BTreeMap<String, Role>);

#[derive(Default, PartialEq, Eq)]
struct Role {
    properties: BTreeMap<String, String>,
    /// Of its password, and empty without one. `None`: the server hides it, or it is an MD5 hash, which Shanghai does not take.
    salt: Option<String>,
}

impl Roles {
    pub async fn read(server: &mut Client) -> Result<Self> {
        let mut all = BTreeMap::<String, Role>::new();
        for row in server.query(PROPERTIES).await? {
            let property = row.get(2).map(|value| (row.text(1).to_owned(), value.to_owned()));
            all.entry(row.parse(0)?).or_default().properties.extend(property);
        }
        if server.row("SELECT has_table_privilege('pg_authid', 'SELECT')").await?.text(0) == "t" {
            let salts = "SELECT rolname, split_part(rolpassword, '$', 2) FROM pg_authid WHERE rolpassword IS NULL OR rolpassword ~ '^SCRAM'";
            for row in server.query(salts).await? {
                all.entry(row.parse(0)?).or_default().salt = Some(row.parse(1)?);
            }
        }
        all.retain(|name, _| !name.starts_with("pg_"));
        Ok(Self(all))
    }

    /// A server tells them to every client that tries to log in.
    pub fn salts(&self) -> BTreeSet<String> {
        self.0.values().filter_map(|role| role.salt.clone()).collect()
    }

    /// A sentence for each role of `target` that the source lacks.
    pub fn lacking<'a>(&'a self, target: &'a Self) -> impl Iterator<Item = String> + 'a {
        let names = target.0.keys().filter(|name| !self.0.contains_key(*name));
        names.map(|name| format!("only on Shanghai: the role {name}"))
    }

    /// A sentence for each way in which one of the source's roles is different in `target`.
    ///
    /// Two hashes of one password differ. So a password counts only if Shanghai has none, or still one of the `copied_salts`.
    pub async fn differences(
        &self,
        target: &Self,
        copied_salts: &BTreeSet<String>,
        options: &Options,
    ) -> Result<Vec<String>> {
        let mut all = Vec::new();
        for (name, there) in &self.0 {
            let Some(here) = target.0.get(name) else {
                all.push(format!("only on the source: the role {name}"));
                continue;
            };
            if let (Some(there), Some(here)) = (&there.salt, &here.salt)
                && there != here
                && (here.is_empty() || copied_salts.contains(here))
            {
                all.push(format!("the role {name} has another password on the source"));
            }
            for property in
                BTreeSet::from_iter(there.properties.keys().chain(here.properties.keys()))
            {
                let values = [there, here].map(|role| role.properties.get(property));
                if !are_equal(property, values, options).await? {
                    let [there, here] = values.map(|value| value.map_or("absent", String::as_str));
                    all.push(format!(
                        "the role {name}: {property} is {there} on the source, and {here} on Shanghai"
                    ));
                }
            }
        }
        Ok(all)
    }
}

/// A sentence of [`Roles::differences`] without Shanghai's value, which the source's roles must not read.
pub(super) fn public_part(difference: &str) -> &str {
    difference.split_once(" on the source, and ").map_or(difference, |(start, _)| start)
}

/// Shanghai stores a setting in its base unit, and PostgreSQL as it was written.
async fn are_equal(
    property: &str,
    values: [Option<&String>; 2],
    options: &Options,
) -> Result<bool> {
    match (property.strip_prefix("SET "), values) {
        (Some(name), [Some(there), Some(here)]) if there != here => {
            let [there, here] = [there, here].map(|value| {
                format!("pg_catalog.set_config({}, {}, true)", literal(name), literal(value))
            });
            match connect_to_target(options).await?.row(&format!("SELECT {there}, {here}")).await {
                Err(error) if error.is_transient() => Err(error.into()),
                shown => Ok(shown.is_ok_and(|row| row.get(0) == row.get(1))),
            }
        }
        _ => Ok(values[0] == values[1]),
    }
}
