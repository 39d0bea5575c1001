//! The bytes of a large object. An object that is changed must be locked, so its newest pages fit its [`Metadata`].

use super::{LargeObjects, Scan};
use catalog::Oid;
use catalog::large_objects::{BYTES_MAX, Metadata, PAGE_BYTES, address};
use core_domain::{ReadAt, Value};
use sql_base::memory::Computed;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::ops::Range;
use std::sync::Arc;

/// So many pages are buffered before the transaction may spill them.
const PAGES_PER_SPILL: u32 = 64;

impl LargeObjects<'_> {
    /// `bytes` are within the object.
    pub(super) async fn read(
        &self,
        oid: Oid,
        bytes: Range<u64>,
        at: ReadAt,
    ) -> SqlResult<Arc<[u8]>> {
        if bytes.is_empty() {
            return Ok(Arc::default());
        }
        let (length, mut computed) = ((bytes.end - bytes.start) as usize, Computed::default());
        computed.bytes(length)?;
        let zeros = || Ok::<_, SqlError>(std::iter::repeat_n(0, length).collect());
        let mut result: Arc<[u8]> = metering::bounded(length, zeros)?;
        let pages = page_of(bytes.start)..=page_of(bytes.end - 1);
        let mut scan = Scan::new(self.storage().of_pages(oid, pages), at);
        while let Some(pages) = scan.next(self.txn).await? {
            for (key, page) in pages {
                let start = u64::from(address(&key).1) * PAGE_BYTES;
                let skipped = bytes.start.saturating_sub(start) as usize;
                let from = page.get(skipped..).unwrap_or_default();
                let to =
                    &mut Arc::make_mut(&mut result)[start.saturating_sub(bytes.start) as usize..];
                let count = from.len().min(to.len());
                to[..count].copy_from_slice(&from[..count]);
            }
        }
        Ok(result)
    }

    pub(super) async fn write(
        &self,
        oid: Oid,
        mut object: Metadata,
        offset: u64,
        data: &[u8],
    ) -> SqlResult<()> {
        let end = offset + data.len() as u64;
        if end > BYTES_MAX {
            let message = format!("invalid large object write request size: {}", data.len());
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
        }
        let mut rest = data;
        while !rest.is_empty() {
            let position = end - rest.len() as u64;
            let (number, from) = (page_of(position), (position % PAGE_BYTES) as usize);
            let part;
            (part, rest) = rest.split_at(rest.len().min(PAGE_BYTES as usize - from));
            let is_covered = from == 0
                && (part.len() as u64 == PAGE_BYTES
                    || position + part.len() as u64 >= object.bytes);
            let mut page =
                if is_covered { Vec::new() } else { self.page(oid, &object, number).await? };
            self.add_data(part.len() + from.saturating_sub(page.len()))?;
            page.resize(page.len().max(from + part.len()), 0);
            page[from..from + part.len()].copy_from_slice(part);
            self.txn.put(self.storage().page_key(oid, number), page.into())?;
            if number.is_multiple_of(PAGES_PER_SPILL) {
                self.txn.spill().await?;
            }
        }
        if !data.is_empty() {
            object.bytes = object.bytes.max(end);
        }
        self.store(oid, &object).await
    }

    /// It also extends the object.
    pub(super) async fn truncate(&self, oid: Oid, object: Metadata, bytes: u64) -> SqlResult<()> {
        let number = page_of(bytes);
        let mut last = self.page(oid, &object, number).await?;
        last.resize((bytes % PAGE_BYTES) as usize, 0);
        self.delete_pages(oid, &object, number + 1).await?;
        self.txn.put(self.storage().page_key(oid, number), last.into())?;
        self.store(oid, &Metadata { bytes, ..object }).await
    }

    /// From page `first` on. They are looked up, since a sparse object may have few of them.
    pub(super) async fn delete_pages(
        &self,
        oid: Oid,
        object: &Metadata,
        first: u32,
    ) -> SqlResult<()> {
        let last = page_of(object.bytes);
        if first > last {
            return Ok(());
        }
        let mut scan = Scan::new(self.storage().of_pages(oid, first..=last), ReadAt::Latest);
        while let Some(pages) = scan.next(self.txn).await? {
            pages.into_iter().try_for_each(|(key, _)| self.txn.delete(key))?;
            self.txn.spill().await?;
        }
        Ok(())
    }

    async fn page(&self, oid: Oid, object: &Metadata, number: u32) -> SqlResult<Vec<u8>> {
        if u64::from(number) * PAGE_BYTES >= object.bytes {
            return Ok(Vec::new());
        }
        let stored = self.txn.get(&self.storage().page_key(oid, number), ReadAt::Latest).await?;
        Ok(stored.as_ref().map_or_else(Vec::new, |page: &Value| page.to_vec()))
    }
}

fn page_of(position: u64) -> u32 {
    (position / PAGE_BYTES) as u32
}
