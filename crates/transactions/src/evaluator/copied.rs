//! Reads of an edge node's copy, which has committed versions and belongs to no range. The caller proves that the copy has the
//! keys at that timestamp (rule 29).

use super::{Evaluator, facts};
use crate::context::checks::check_threshold;
use crate::read::scan::{ScanRef, fill_page};
use crate::request::{RangeRequest, RangeResponse};
use core_domain::{Key, KvError, KvResult, SpansPage, Timestamp};
use storage::mvcc::{PointReader, Version};

impl Evaluator {
    /// The version of each of `keys` at `at`.
    ///
    /// # Errors
    /// `SnapshotTooOld`; of the disk.
    pub fn get_copied(&self, keys: &[Key], at: Timestamp) -> KvResult<Vec<Option<Version>>> {
        let engine = &*self.node.engine;
        let versions = PointReader::new(engine, keys.len()).cached().at_each(keys, at)?;
        self.refuse_old_cut(at)?;
        facts::report_copy_read(|| {
            let values = versions.iter().map(|version| version.as_ref()?.value.clone());
            (RangeRequest::Get { keys: keys.to_vec(), at }, RangeResponse::Values(values.collect()))
        });
        Ok(versions)
    }

    /// # Errors
    /// `SnapshotTooOld`; of the disk.
    pub fn scan_copied(&self, scan: ScanRef<'_>) -> KvResult<SpansPage> {
        let (page, _) = fill_page(&self.node, scan, &[], None)?;
        self.refuse_old_cut(scan.at)?;
        facts::report_copy_read(|| {
            (RangeRequest::Scan(scan.into()), RangeResponse::Page(page.clone()))
        });
        Ok(page)
    }

    /// Call it after the read (rule 16).
    fn refuse_old_cut(&self, at: Timestamp) -> KvResult<()> {
        check_threshold(&*self.node.engine, at).map_err(|_| KvError::SnapshotTooOld { at })
    }
}
