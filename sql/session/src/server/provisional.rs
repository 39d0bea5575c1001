//! Lists the provisional writes that wait on this node. A backlog may be as large as the disk, so a list has its oldest part.

use super::{Server, is_row};
use core_domain::blocking::spawn_blocking;
use core_domain::{DotSet, HandOff, KvError, KvResult};
use sql_error::SqlResult;
use system_tables::ProvisionalInfo;

/// Rows of `shanghai.provisional_writes`.
const VIEW_ROWS_MAX: usize = 100_000;
/// Bytes of hints that are read for one list.
const READ_BYTES_MAX: u64 = 256 << 20;

#[derive(Default)]
pub(crate) struct ProvisionalList {
    pub rows: Vec<ProvisionalInfo>,
    /// More writes wait than `rows` has.
    pub is_cut: bool,
}

impl Server {
    /// The oldest `limit` changed rows. It reads the disk on the caller's thread, so `limit` should be small.
    ///
    /// # Errors
    /// Of the disk.
    pub fn provisional_writes(&self, limit: usize) -> SqlResult<Vec<ProvisionalInfo>> {
        let Some(log) = self.kv.hand_off() else { return Ok(Vec::new()) };
        Ok(list(&*log, limit)?.rows)
    }

    /// The rows of `shanghai.provisional_writes`.
    pub(crate) async fn provisional_view(&self) -> SqlResult<ProvisionalList> {
        let Some(log) = self.kv.hand_off() else { return Ok(ProvisionalList::default()) };
        let listed = spawn_blocking(move || list(&*log, VIEW_ROWS_MAX)).await;
        Ok(listed.map_err(|error| KvError::Internal(error.to_string()))??)
    }
}

fn list(log: &dyn HandOff, limit: usize) -> KvResult<ProvisionalList> {
    let (mut rows, mut listed, mut bytes) = (Vec::new(), DotSet::default(), 0);
    loop {
        let page = log.pending(&listed)?;
        for hint in &page.hints {
            listed.insert(hint.dot);
            bytes += hint.bytes();
            let changes = hint.changes.iter().filter(|change| is_row(&change.key));
            rows.extend(changes.map(|change| ProvisionalInfo {
                id: hint.dot.to_string(),
                node: hint.dot.node.0,
                key: change.key.clone(),
                deletes: change.value.is_none(),
                written: hint.written_ms.cast_signed() * 1000,
            }));
        }
        if !page.has_more || rows.len() > limit || bytes >= READ_BYTES_MAX {
            let is_cut = page.has_more || rows.len() > limit;
            rows.truncate(limit);
            return Ok(ProvisionalList { rows, is_cut });
        }
    }
}
