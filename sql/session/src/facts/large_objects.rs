//! What functions ask about large objects without opening them.

use super::Facts;
use super::privileges::parse_privileges;
use catalog::Privileges;
use core_domain::WaitPolicy;
use datum::Datum;
use executor::large_objects::{LargeObjects, of_database};
use expr::session_facts::LargeObjectInquiry;
use sql_error::{SqlError, SqlResult};

impl Facts {
    pub(crate) fn objects(&self) -> SqlResult<LargeObjects<'_>> {
        let (catalog, oid) = (&*self.scope.catalog, self.scope.database);
        let database =
            catalog.database(oid).ok_or_else(|| SqlError::no_database(&oid.to_string()))?;
        let wait = WaitPolicy::Wait(self.limits.lock);
        Ok(of_database(self, &*self.txn, catalog, database, wait))
    }
}

impl LargeObjectInquiry for Facts {
    fn comment(&self, oid: u32) -> SqlResult<Option<String>> {
        self.wait_for(self.objects()?.comment(oid))
    }

    fn acl(&self, oid: u32) -> SqlResult<Option<Datum>> {
        let acl = self.wait_for(self.objects()?.find(oid))?.and_then(|object| object.acl);
        Ok(acl.map(|acl| system_tables::acl_array(&acl, &self.scope.catalog)))
    }

    fn has_privilege(&self, user: Option<&str>, oid: u32, any: &str) -> SqlResult<Option<bool>> {
        let (rights, wanted) =
            (self.rights_of(user)?, parse_privileges(any, &["select", "update"])?);
        let Some(object) = self.wait_for(self.objects()?.find(oid))? else { return Ok(None) };
        let Some(roles) = rights.inherited() else { return Ok(Some(true)) };
        Ok(Some(wanted.iter().any(|(word, with_option)| {
            let held = match with_option {
                true => object.acl().grantable_by(roles, object.owner),
                false => object.acl().privileges_of(roles),
            };
            Privileges::named(word).is_some_and(|privilege| held.contains(privilege))
        })))
    }
}
