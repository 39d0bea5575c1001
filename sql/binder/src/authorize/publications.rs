//! Privilege checks for publications. Only a table's owner publishes it, and only a superuser publishes future tables.

use super::{Authorizer, denied};
use catalog::publication::Publication;
use catalog::{Oid, Privileges, Rights, Securable};
use schema_changes::{PublicationChange, PublicationObjects};
use syntax::Result;
use syntax::schema::ListEdit;

impl Authorizer<'_> {
    pub(super) fn change_publication(&self, change: &PublicationChange) -> Result<()> {
        use PublicationChange as C;
        let may_create = |rights: &Rights| {
            rights.require(Privileges::CREATE, Securable::Database(self.database), self.catalog)
        };
        match change {
            C::Create { has_all_tables: true, .. } => {
                Ok(self.rights.require_superuser("create FOR ALL TABLES publication")?)
            }
            C::Create { objects, .. } => {
                may_create(self.rights).and_then(|()| self.publish(objects))
            }
            C::Objects(oid, ListEdit::Drop, _) | C::Options(oid, _) | C::Rename(oid, _) => {
                self.require_publication_owner(*oid)
            }
            C::Objects(oid, _, objects) => {
                self.require_publication_owner(*oid).and_then(|()| self.publish(objects))
            }
            C::Owner(..) if self.rights.is_unrestricted() => Ok(()),
            C::Owner(oid, to) => {
                self.require_publication_owner(*oid)?;
                self.require_member(*to)?;
                let owner = Rights::of(*to, self.database, self.catalog);
                if self
                    .publication(*oid)
                    .is_some_and(|own| own.has_all_tables || !own.schemas.is_empty())
                {
                    owner.require_superuser("own a publication of all tables or of schemas")?;
                }
                may_create(&owner)
            }
            C::Drop { publications, .. } => {
                publications.iter().try_for_each(|oid| self.require_publication_owner(*oid))
            }
        }
    }

    pub(super) fn require_publication_owner(&self, oid: Oid) -> Result<()> {
        match self.publication(oid) {
            Some(own) if !self.rights.is_unrestricted() && !self.rights.inherits(own.owner) => {
                Err(denied(format!("must be owner of publication {}", own.name)))
            }
            _ => Ok(()),
        }
    }

    fn publication(&self, oid: Oid) -> Option<&Publication> {
        self.catalog.publications_of(self.database).iter().find(|own| own.oid == oid)
    }

    fn publish(&self, objects: &PublicationObjects) -> Result<()> {
        if !objects.schemas.is_empty() {
            self.rights.require_superuser("add schemas to a publication")?;
        }
        objects.tables.iter().try_for_each(|own| self.require_owner(Securable::Relation(own.table)))
    }
}
