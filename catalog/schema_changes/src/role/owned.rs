//! What depends on a role: REASSIGN OWNED, DROP OWNED, and the reasons why DROP ROLE refuses.
//!
//! Both commands reach the session's database, and databases themselves.

use super::constants::Constants;
use super::dependency::Object;
use super::{CatalogChange, DropBehavior, MembershipRules, TypeChange};
use crate::bootstrap::BOOTSTRAP_ROLE;
use crate::extension::ExtensionDescriptor;
use crate::privileges::{DefaultAcl, Rights, Securable, SecurableKind, predefined};
use crate::{CatalogError, Oid, Result};

impl CatalogChange {
    /// # Errors
    /// 2BP01 for the bootstrap role and predefined roles.
    pub fn reassign_owned(&mut self, role: Oid, to: Oid) -> Result<()> {
        self.refuse_system_role(role, "reassign ownership of")?;
        for object in self.owned_by(role) {
            match object {
                _ if !self.is_in_reach(object) => {}
                Securable::Database(oid) => self.set_database_owner(oid, to)?,
                Securable::Schema(oid) => self.set_schema_owner(oid, to)?,
                Securable::Relation(oid) | Securable::Column(oid, _) => self.set_owner(oid, to)?,
                Securable::Routine(oid) => self.alter_routine(oid, |own| own.owner = to)?,
            }
        }
        let before = self.catalog.clone();
        for ty in before.types_of(self.database).filter(|ty| ty.owner == role) {
            self.alter_type(ty.oid, &TypeChange::Owner(to))?;
        }
        for collation in before.collations_of(self.database).filter(|own| own.owner == role) {
            self.change_collation(&super::CollationChange::Owner(collation.oid, to))?;
        }
        for publication in
            before.publications_of(self.database).iter().filter(|own| own.owner == role)
        {
            self.change_publication(&super::PublicationChange::Owner(publication.oid, to))?;
        }
        for extension in before.extensions_of(self.database).filter(|own| own.owner == role) {
            self.put_extension(ExtensionDescriptor {
                owner: to,
                ..ExtensionDescriptor::clone(extension)
            });
        }
        self.reassign_triggers(role, to)
    }

    /// Drops what `roles` own, except databases, and revokes what was granted to them. In the objects of other roles it changes
    /// only what `rights` may change: it would otherwise lock them, and could delay a REVOKE by their owners.
    ///
    /// # Errors
    /// 2BP01 for the bootstrap role and predefined roles, and if other objects depend on those that would go.
    pub fn drop_owned(
        &mut self,
        roles: &[Oid],
        behavior: DropBehavior,
        rights: &Rights,
        rules: MembershipRules,
    ) -> Result<()> {
        let mut owned = Vec::new();
        for &role in roles {
            self.refuse_system_role(role, "drop")?;
            self.revoke_everything(role, rights)?;
            self.remove_from_policies(role, rights)?;
            owned
                .extend(self.owned_by(role).into_iter().filter(|object| self.is_in_reach(*object)));
        }
        let before = self.catalog.clone();
        for publication in
            before.publications_of(self.database).iter().filter(|own| roles.contains(&own.owner))
        {
            self.remove_publication(publication.oid)?;
        }
        self.revoke_grants_by(roles, rules)?;
        self.drop_securables(&owned, roles, behavior)
    }

    /// The lines of DROP ROLE's error detail; none if the role can go.
    pub(super) fn dependents_of_role(&self, role: Oid) -> Vec<String> {
        let owned = self.owned_by(role).into_iter().map(|object| ("owner of", object));
        let granted =
            self.acls_that_mention(role).into_iter().map(|object| ("privileges for", object));
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            owned.chain(granted).partition(|(_, object)| self.is_in_reach(*object));
        let mut lines: Vec<String> = here
            .into_iter()
            .map(|(how, object)| format!("{how} {}", self.name_of(object)))
            .collect();
        let mut elsewhere = elsewhere.len();
        let types = self.catalog.types.values().filter(|ty| ty.owner == role);
        let types =
            types.map(|ty| (ty.database, format!("owner of type {}", self.shown_type(ty.oid))));
        let collations = self.catalog.collations.values().filter(|own| own.owner == role);
        let types = types.chain(
            collations
                .map(|own| (own.database, format!("owner of {}", self.shown_collation(own.oid)))),
        );
        let extensions = self.catalog.extensions.values().filter(|own| own.owner == role);
        let policies = self.catalog.policies().filter(|(_, own)| own.roles.contains(&role));
        let policies = policies.map(|(table, own)| {
            (
                table.database,
                format!("target of {}", self.describe(Object::Policy(table.oid, own.oid))),
            )
        });
        let name = self.catalog.role(role).map_or("", |own| &own.name);
        let constants = self.catalog.databases().flat_map(|database| {
            let (catalog, finder) = (&self.catalog, self.call_finder);
            let users =
                Constants { catalog, database: database.oid, finder }.naming(role, None, name);
            users
                .into_iter()
                .map(|user| (database.oid, format!("named in {}", self.describe(user))))
        });
        let publications = self.catalog.databases().flat_map(|database| {
            let owned = database.publications.iter().filter(|own| own.owner == role);
            owned.map(|own| (database.oid, format!("owner of publication {}", own.name)))
        });
        for (database, line) in
            types.chain(publications).chain(policies).chain(constants).chain(
                extensions.map(|own| (own.database, format!("owner of extension {}", own.name))),
            )
        {
            if database == self.database { lines.push(line) } else { elsewhere += 1 }
        }
        for default in
            self.catalog.default_acls().filter(|own| own.role == role || own.acl.mentions(role))
        {
            match (default.database == self.database, default.role == role) {
                (true, true) => lines.push(format!("owner of {}", self.name_of_default(default))),
                (true, false) => {
                    lines.push(format!("privileges for {}", self.name_of_default(default)))
                }
                (false, _) => elsewhere += 1,
            }
        }
        if elsewhere > 0 {
            lines.push(format!("{elsewhere} objects in other databases"));
        }
        lines
    }

    /// Whether DROP OWNED may take a role out of a policy or default privileges of `owner`.
    pub(super) fn may_clear(&self, owner: Oid, rights: &Rights) -> bool {
        rights.is_unrestricted()
            || rights.inherits(owner)
            || rights.has_attribute(|role| role.create_role, &self.catalog)
    }

    fn revoke_everything(&mut self, role: Oid, rights: &Rights) -> Result<()> {
        for object in self.acls_that_mention(role) {
            if !self.is_in_reach(object) {
                continue;
            }
            let (mut acl, owner) =
                (self.catalog.acl(object).into_owned(), self.catalog.owner(object));
            if rights.is_unrestricted() || rights.inherits(owner) {
                acl.revoke_everything(role, owner, &self.catalog)?;
            }
            // As in PostgreSQL, other roles can revoke only their own grants.
            while let Some(item) = acl.items().iter().copied().find(|item| {
                item.grantor == role || item.grantee == role && rights.inherits(item.grantor)
            }) {
                acl.revoke(item, true, owner, &self.catalog)?;
            }
            if acl.mentions(role) {
                let name = self.catalog.describe(object).1;
                self.notices_push(
                    "01006",
                    format!("no privileges could be revoked for \"{name}\""),
                    None,
                );
            }
            self.set_acl(object, Some(acl));
        }
        let here = self.database;
        self.drop_default_acls(|own| own.database == here && own.role == role);
        let granted = self.catalog.default_acls().filter(|own| {
            own.database == here && own.acl.mentions(role) && self.may_clear(own.role, rights)
        });
        for mut default in granted.cloned().collect::<Vec<_>>() {
            default.acl.revoke_everything(role, default.role, &self.catalog)?;
            self.store_default_acl(default);
        }
        Ok(())
    }

    /// Without the sequences that go with a table of the same owner.
    fn owned_by(&self, role: Oid) -> Vec<Securable> {
        let catalog = &self.catalog;
        let goes_with_table = |table: Oid| catalog.owner(Securable::Relation(table)) == role;
        let sequences = catalog
            .sequences
            .values()
            .filter(|s| !s.owned_by.is_some_and(|(table, _)| goes_with_table(table)));
        let relations = catalog
            .tables
            .keys()
            .chain(catalog.views.keys())
            .copied()
            .chain(sequences.map(|s| s.oid));
        let all = (catalog.databases.keys().map(|oid| Securable::Database(*oid)))
            .chain(catalog.schemas.keys().map(|oid| Securable::Schema(*oid)))
            .chain(relations.map(Securable::Relation))
            .chain(catalog.routines.keys().map(|oid| Securable::Routine(*oid)));
        all.filter(|object| catalog.owner(*object) == role).collect()
    }

    /// Of the objects that other roles own.
    fn acls_that_mention(&self, role: Oid) -> Vec<Securable> {
        let mentioning = self.catalog.acls.iter().filter(|(_, acl)| acl.mentions(role));
        mentioning
            .map(|(object, _)| *object)
            .filter(|object| self.catalog.owner(*object) != role)
            .collect()
    }

    fn is_in_reach(&self, object: Securable) -> bool {
        self.catalog.database_of(object).is_none_or(|database| database == self.database)
    }

    fn refuse_system_role(&self, role: Oid, action: &str) -> Result<()> {
        if role != BOOTSTRAP_ROLE && !predefined::is_predefined(role) {
            return Ok(());
        }
        let name = self.catalog.role_name(role);
        let message = format!(
            "cannot {action} objects owned by role {name} because they are required by the database system"
        );
        Err(CatalogError::new("2BP01", message))
    }

    fn name_of(&self, object: Securable) -> String {
        if let Securable::Routine(oid) = object {
            return self.shown_routine(oid);
        }
        let (kind, name) = self.catalog.describe(object);
        let (Securable::Relation(oid) | Securable::Column(oid, _)) = object else {
            return format!("{kind} {name}");
        };
        let Some(relation) = self.catalog.relation_by_oid(oid) else { return name };
        let name = format!("{kind} {}", self.shown(relation.schema(), &name));
        match relation.columns().into_iter().find(|(id, _)| object == Securable::Column(oid, *id)) {
            Some((_, column)) => format!("column {column} of {name}"),
            None => name,
        }
    }

    fn name_of_default(&self, default: &DefaultAcl) -> String {
        let kind =
            if default.kind == SecurableKind::Table { "relation" } else { default.kind.word() };
        let role = self.catalog.role_name(default.role);
        let schema =
            self.catalog.schema_name(default.schema).map(|name| format!(" in schema {name}"));
        format!(
            "default privileges on new {kind}s belonging to role {role}{}",
            schema.unwrap_or_default()
        )
    }
}
