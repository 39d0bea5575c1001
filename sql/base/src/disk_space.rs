//! The gate that holds writers to the `disk_limit` of a role or a database.
//!
//! A background task measures what each group has committed. That misses a load under way, and a table that is not committed yet. So each
//! transaction also counts what it adds, on top of what its groups had when it began to write.

use crate::memory::size_text;
use crate::resources::{Group, GroupId, Limit, Resources};
use parking_lot::Mutex;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// The gate of one transaction. Every writer of rows, index entries and large objects passes it.
#[derive(Clone, Copy)]
pub struct DiskGate<'a> {
    pub resources: &'a Resources,
    pub added: &'a Mutex<dyn AsMut<AddedData> + Send>,
}

impl DiskGate<'_> {
    /// Counts `bytes` of new keys and values that belong to `groups`.
    ///
    /// # Errors
    /// 53100 if that takes a group past its limit.
    #[inline]
    pub fn add(self, groups: &[GroupId], bytes: usize) -> SqlResult<()> {
        match self.resources.has_disk_limits() {
            true => self
                .added
                .lock()
                .as_mut()
                .add(self.resources, groups, bytes)
                .map_err(|full| full.refuse(bytes as u64)),
            false => Ok(()),
        }
    }

    /// The same for a writer that cannot fail. If this is false, nothing is counted, and it must leave the write to one that can.
    #[inline]
    pub fn try_add(self, groups: &[GroupId], bytes: usize) -> bool {
        !self.resources.has_disk_limits()
            || self.added.lock().as_mut().add(self.resources, groups, bytes).is_ok()
    }
}

/// What one transaction has added. A rollback to a savepoint subtracts nothing.
#[derive(Default)]
pub struct AddedData {
    groups: Vec<Added>,
    is_exempt: bool,
}

struct Added {
    group: Arc<Group>,
    used_before: u64,
    bytes: u64,
}

impl AddedData {
    /// Counts `bytes` for all `groups`, or returns the one that has no room.
    fn add(
        &mut self,
        resources: &Resources,
        groups: &[GroupId],
        bytes: usize,
    ) -> Result<(), &Added> {
        if self.is_exempt || bytes == 0 {
            return Ok(());
        }
        for id in groups {
            let at = self.groups.iter().position(|own| own.group.id == *id).unwrap_or_else(|| {
                let group = resources.group(*id);
                self.groups.push(Added { used_before: group.disk_bytes(), group, bytes: 0 });
                self.groups.len() - 1
            });
            if !self.groups[at].has_room(bytes as u64) {
                return Err(&self.groups[at]);
            }
        }
        let counted = self.groups.iter_mut().filter(|own| groups.contains(&own.group.id));
        counted.for_each(|own| own.bytes += bytes as u64);
        Ok(())
    }

    /// The transaction stores or brings back writes that were acknowledged earlier, so it must not be refused.
    pub fn exempt(&mut self) {
        self.is_exempt = true;
    }
}

impl Added {
    fn has_room(&self, bytes: u64) -> bool {
        let Some(bytes_max) = self.group.disk_bytes_max() else { return true };
        let (used, added) = (self.group.disk_bytes(), self.bytes + bytes);
        // A later measurement may include some of this transaction's bytes.
        (used + bytes).max(self.used_before.min(used) + added) <= bytes_max
    }

    fn refuse(&self, bytes: u64) -> SqlError {
        let bytes_max = self.group.disk_bytes_max().unwrap_or_default();
        let (used, added) = (self.group.disk_bytes(), self.bytes + bytes);
        self.group.count_refusal();
        let [bytes_max, used, added] = [bytes_max, used, added].map(|own| size_text(own as usize));
        let message = format!("{} is reached", self.group.describe(Limit::Disk));
        SqlError::new(sqlstate::DISK_FULL, message)
            .with_detail(format!(
                "The limit is {bytes_max}, {used} are in use, and this transaction adds {added}."
            ))
            .with_hint(
                "Delete, truncate or drop data, or have a superuser raise disk_limit. \
                 Rows deleted from a large table count until garbage collection has removed them.",
            )
    }
}
