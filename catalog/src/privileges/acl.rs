//! The operations on an access control list that need to know the roles: granting, revoking and printing.

use crate::descriptor::acl::{Acl, AclItem, LETTERS, PUBLIC};
use crate::snapshot::role_graph;
use crate::{Catalog, Oid, Privileges, Result};
use sql_error::{SqlError, sqlstate};

impl Acl {
    /// # Errors
    /// 0LP01 for a grant option to PUBLIC, or to the role that the grantor has it from.
    pub fn grant(&mut self, item: AclItem, owner: Oid, catalog: &Catalog) -> Result<()> {
        if !item.grantable.is_empty() {
            if item.grantee == PUBLIC {
                return Err(SqlError::new(
                    sqlstate::INVALID_GRANT_OPERATION,
                    "grant options can only be granted to roles",
                ));
            }
            // Two roles that had the option from each other would keep it for ever.
            let mut without = self.clone();
            without.revoke_all(item.grantee, owner, catalog)?;
            let grantor = role_graph::inherited_roles(catalog, item.grantor);
            if !without.grantable_by(&grantor, owner).contains(item.grantable) {
                let message = "grant options cannot be granted back to your own grantor";
                return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message));
            }
        }
        self.add(item);
        Ok(())
    }

    /// Takes away what `item` lists. With `cascade`, grants that rested on a lost grant option go too.
    ///
    /// # Errors
    /// 2BP01 if there are such grants and `cascade` is false.
    pub fn revoke(
        &mut self,
        item: AclItem,
        cascade: bool,
        owner: Oid,
        catalog: &Catalog,
    ) -> Result<()> {
        let mut pending = vec![item];
        while let Some(item) = pending.pop() {
            let lost = self.subtract(item);
            if lost.is_empty() {
                continue;
            }
            let lost = lost
                - self.grantable_by(&role_graph::inherited_roles(catalog, item.grantee), owner);
            let is_dependent =
                |own: &&AclItem| own.grantor == item.grantee && own.privileges.intersects(lost);
            for dependent in self.items.iter().filter(is_dependent) {
                if !cascade {
                    return Err(SqlError::new(
                        sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                        "dependent privileges exist",
                    )
                    .with_hint("Use CASCADE to revoke them too."));
                }
                pending.push(AclItem { privileges: lost, grantable: lost, ..*dependent });
            }
        }
        Ok(())
    }

    /// Revokes all that any grantor has granted to `grantee`, with CASCADE.
    fn revoke_all(&mut self, grantee: Oid, owner: Oid, catalog: &Catalog) -> Result<()> {
        while let Some(item) = self.items.iter().find(|item| item.grantee == grantee).copied() {
            self.revoke(item, true, owner, catalog)?;
        }
        Ok(())
    }

    /// The same, and also what `role` has granted with an option that it holds on the relation or through another role.
    pub fn revoke_everything(&mut self, role: Oid, owner: Oid, catalog: &Catalog) -> Result<()> {
        self.revoke_all(role, owner, catalog)?;
        while let Some(item) = self.items.iter().find(|item| item.grantor == role).copied() {
            self.revoke(item, true, owner, catalog)?;
        }
        Ok(())
    }

    /// Each item as `grantee=letters/grantor`.
    pub fn texts(&self, catalog: &Catalog) -> Vec<String> {
        let name = |role| match catalog.role(role) {
            None if role == PUBLIC => String::new(),
            None => role.to_string(),
            Some(role) => datum::keywords::quote_in_acl(&role.name),
        };
        let text = |item: &AclItem| {
            let mut letters = String::new();
            for (letter, privilege) in LETTERS.chars().zip(Privileges::all()) {
                letters.extend(item.privileges.contains(privilege).then_some(letter));
                letters.extend(item.grantable.contains(privilege).then_some('*'));
            }
            format!("{}={letters}/{}", name(item.grantee), name(item.grantor))
        };
        self.items.iter().map(text).collect()
    }
}
