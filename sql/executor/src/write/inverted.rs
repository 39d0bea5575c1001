//! Maintains inverted and vector indexes. An update writes only the entries of the terms that it adds or removes.

use super::writer::Writer;
use crate::table_code::IndexCode;
use catalog::IndexState;
use core_domain::{Key, Value};
use datum::Datum;
use sql_error::{SqlError, SqlResult};

/// A version of a row, with its key.
type Version<'r> = (&'r Key, &'r [Datum]);

impl Writer<'_> {
    /// Replaces the entries of `old` by those of `new`. [`Writer::check_exclusions`] must follow.
    ///
    /// # Errors
    /// Those of the indexes' expressions; 0A000 for an exclusion constraint among provisional writes.
    pub(super) fn write_inverted(
        &self,
        old: Option<Version<'_>>,
        new: Option<Version<'_>>,
    ) -> SqlResult<()> {
        let (ctx, code) = (self.ctx, &self.code);
        // Other transactions may remove an entry while a provisional row is still laid over theirs.
        let writes_all = ctx.is_provisional;
        for index in &code.inverted {
            let is_unchanged = old.zip(new).is_some_and(|((old_key, old), (new_key, new))| {
                old_key == new_key && index.is_unaffected(old, new)
            });
            if is_unchanged && !writes_all {
                continue;
            }
            if index.vector.is_some() {
                self.enqueue(index, old, new)?;
                continue;
            }
            let before =
                old.map(|old| self.stored_terms(index, old)).transpose()?.unwrap_or_default();
            let after = match new.filter(|_| index.index.state != IndexState::DeleteOnly) {
                Some((key, row)) => index.term_entries(code, row, key, &ctx.eval())?,
                None => Vec::new(),
            };
            if let Some((key, _)) =
                new.filter(|_| !index.index.exclusion.is_empty() && !is_unchanged)
            {
                if ctx.is_provisional {
                    return Err(SqlError::unsupported(
                        "an exclusion constraint in provisional writes",
                    ));
                }
                self.unchecked.note(code, index, key)?;
            }
            for entry in before.iter().filter(|entry| after.binary_search(entry).is_err()) {
                ctx.txn.delete(entry.clone())?;
            }
            for entry in
                after.into_iter().filter(|entry| writes_all || before.binary_search(entry).is_err())
            {
                ctx.txn.put(entry, Value::new())?;
            }
        }
        Ok(())
    }

    /// Waits a little if the rows since the last call went into a long queue of a vector index.
    pub(super) async fn throttle(&self) -> SqlResult<()> {
        let Some((index, rows)) = self.in_long_queue.lock().take() else { return Ok(()) };
        let backlog = &self.ctx.host.shared().vector_backlog;
        Box::pin(backlog.throttle(index, rows, || self.ctx.check_cancel())).await
    }

    /// The new row's expressions are evaluated here, so that their errors fail its writer and not the background transaction.
    fn enqueue(
        &self,
        index: &IndexCode,
        old: Option<Version<'_>>,
        new: Option<Version<'_>>,
    ) -> SqlResult<()> {
        let (ctx, new) = (self.ctx, new.filter(|_| index.index.state != IndexState::DeleteOnly));
        for (version, is_stored) in [(old, true), (new, false)] {
            let Some((key, row)) = version else { continue };
            match index
                .entries(&self.code, row, key, ctx.txn.id(), &ctx.eval())
                .map(|mut all| all.next())
            {
                Ok(Some(entry)) => ctx.txn.put(entry.key, entry.value)?,
                Err(error) if !(is_stored && index.may_lack_entries(&error)) => return Err(error),
                Ok(None) | Err(_) => continue,
            }
            if ctx.host.shared().vector_backlog.note(index.index.oid) && !is_stored {
                self.in_long_queue.lock().get_or_insert((index.index.oid, 0)).1 += 1;
            }
        }
        Ok(())
    }

    fn stored_terms(&self, index: &IndexCode, (key, row): Version<'_>) -> SqlResult<Vec<Key>> {
        match index.term_entries(&self.code, row, key, &self.ctx.eval()) {
            Err(error) if index.may_lack_entries(&error) => Ok(Vec::new()),
            entries => entries,
        }
    }
}
