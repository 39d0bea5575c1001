//! The commit timestamps of rows, for the system column `shanghai_commit_timestamp`.
//!
//! Scans do not return them, but exports do. A statement asks for single rows until it has asked for many in the order of their
//! keys. It then exports a page from that key on, and goes on with pages for as long as they serve many rows.

use super::Facts;
use core_domain::history::{Export, Versions};
use core_domain::{Key, Span, Timestamp};
use datum::{Datum, SqlType, tid_keys};
use executor::table_code::{TableCode, row_key};
use parking_lot::Mutex;
use sql_error::{SqlError, SqlResult};

/// So many rows in the order of their keys are worth a page.
const RUN_MIN: usize = 32;

#[derive(Default)]
pub(crate) struct VersionsSeen(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    /// The last export, in the order of its keys.
    page: Vec<Version>,
    last_key: Key,
    /// The rows that were asked for in ascending order since the last page was exported.
    run: usize,
}

struct Version {
    key: Key,
    xmin: Datum,
    commit: Timestamp,
}

impl Facts {
    pub(super) fn commit_timestamp(
        &self,
        table: u32,
        tid: &[u8],
        xmin: u32,
    ) -> SqlResult<Option<Timestamp>> {
        let catalog = &self.scope.catalog;
        let table = catalog.table(table).filter(|own| !catalog::temporary::is_temporary(own.oid));
        let (Some(table), Some(snapshot)) = (table, self.snapshot) else {
            return Err(SqlError::unsupported("shanghai_commit_timestamp of this relation"));
        };
        let code = self.server.shared.codes.get(table, catalog)?;
        let types = match code.row_keys.is_hidden() {
            true => vec![SqlType::Int8],
            false => table
                .row_key_ordinals()
                .into_iter()
                .map(|at| table.columns[at].ty.ty.clone())
                .collect(),
        };
        let values =
            tid_keys::key(tid, &types).ok_or_else(|| SqlError::internal("a ctid without a key"))?;
        let key = row_key(&code, &values)?;
        let find = |page: &[Version]| {
            let found = &page[page.binary_search_by(|own| own.key.cmp(&key)).ok()?];
            (found.xmin == Datum::Oid(xmin)).then_some(found.commit)
        };
        let reads_ahead = {
            let mut seen = self.seen.versions.0.lock();
            seen.run = if seen.last_key < key { seen.run + 1 } else { 0 };
            seen.last_key = key.clone();
            if let Some(commit) = find(&seen.page) {
                return Ok(Some(commit));
            }
            seen.run >= RUN_MIN
        };
        if xmin == catalog::xmin::of(self.txn.id()) {
            return Ok(None);
        }
        let span = match reads_ahead {
            true => Span { start: key.clone(), ..code.row_keys.span() },
            false => Span::point(key.clone()),
        };
        let page = self.wait_for(self.export(&code, span, snapshot))?;
        let found = find(&page);
        if reads_ahead {
            let mut seen = self.seen.versions.0.lock();
            (seen.page, seen.run) = (page, 0);
        }
        if found.is_some() {
            return Ok(found);
        }
        // A statement that locks rows may have a version from after its snapshot.
        let newest = async {
            self.export(&code, Span::point(key.clone()), self.server.kv.now().await?).await
        };
        Ok(find(&self.wait_for(newest)?))
    }

    /// The first rows of `span`.
    async fn export(&self, code: &TableCode, span: Span, at: Timestamp) -> SqlResult<Vec<Version>> {
        let (mut rest, mut versions) = (Some(Export::new(span, None, at)), Vec::new());
        while let Some(export) = rest.filter(|_| versions.is_empty()) {
            let page = self.server.kv.export(export).await?;
            for version in Versions(page.versions) {
                let version = version?;
                let Some(value) = &version.value else { continue };
                // A copy of the key, so that the page with its values is freed.
                let (key, xmin) = (Key::from(version.key.as_slice()), code.view(value)?.xmin()?);
                versions.push(Version { key, xmin, commit: version.commit });
            }
            rest = page.rest;
        }
        Ok(versions)
    }
}
