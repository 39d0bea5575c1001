//! Lets a former primary follow its successor without a new copy.
//!
//! ```text
//! old primary   ───────── taken ── later writes ── fence, rewind ──┐
//!                           │ same data                            ▼ follows from `own`
//! successor     ─────────  own  ── new writes ─────────────────────────▶
//! ```
//!
//! After a planned switch there are no later writes. Otherwise one transaction gives each key that has changed since `taken`
//! its value from then. The hold that the old primary kept for its standby has preserved those values.

use super::batch::{Batch, is_permanent};
use super::protocol::{Interval, Link, Request};
use super::state::{Following, Moment, Origin, Position, State};
use super::{fence, lost, overtaken, primary, refusal};
use crate::backups::{dropped_at, tables_without};
use core_domain::dropped::{dropped_rows, dropped_span, kept_rows};
use core_domain::history::{Export, Versions};
use core_domain::services::Tracker;
use core_domain::standby::{data_spans, standby_hold_key};
use core_domain::{Key, KvTransaction, ReadAt, Span, StatementMode, Timestamp, TxnOptions};
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Duration;

/// Old values are read so many at a time, which bounds their memory.
const KEYS_AT_ONCE: usize = 32;

/// Returns a transaction that has locked the state, and the position from which to follow `successor`.
pub(super) async fn begin(
    server: &Server,
    link: &mut Link,
    successor: &str,
    origin: &Origin,
    state: &State,
    discards_writes: bool,
) -> SqlResult<(Arc<dyn KvTransaction>, Position)> {
    let (taken, then) = (origin.taken.at, Moment { at: origin.own, time: origin.taken.time });
    // It fails if the successor has not kept its changes since the promotion.
    let request = Request::Next { after: then.at, delay: Duration::ZERO };
    link.call::<Interval>(request).await.map_err(final_if_overtaken)?;
    let fenced_at = match state {
        State::Fenced { at, .. } if *at <= taken => *at,
        _ if discards_writes => {
            primary::check_hold(server, successor, taken).await.map_err(final_if_overtaken)?;
            fence::fence(server, successor).await?
        }
        _ => {
            return Err(refusal("this cluster may have writes that its successor lacks")
                .with_hint("Save what you need of them, and pass discard_writes => true."));
        }
    };
    let txn = records::begin(&*server.kv).await?;
    let state = State::lock(&*txn).await?;
    if !matches!(state, State::Fenced { at, .. } if at == fenced_at) {
        return Err(overtaken());
    }
    if fenced_at > taken {
        return Ok((txn, Position::Rewinding { to: taken, then }));
    }
    records::lock_value(&*txn, &standby_hold_key(successor)).await?;
    txn.delete(standby_hold_key(successor))?;
    Ok((txn, Position::Applied(then)))
}

/// Returns the data to this cluster's timestamp `to`, which is `then` on the primary.
pub(super) async fn rewind(
    server: &Server,
    following: &Following,
    to: Timestamp,
    then: Moment,
    tracker: &Tracker,
) -> SqlResult<()> {
    // A job that fails later would drop storage whose ids the primary has given to other tables.
    fence::expect_no_unfinished_work(server).await?;
    let kv = &*server.kv;
    let past =
        kv.begin(TxnOptions { read_only: true, as_of: Some(to), ..TxnOptions::default() }).await?;
    past.begin_statement(StatementMode::Strong).await?;
    let dropped = dropped_at(kv, to).await?;
    let mut batch = Batch::begin(server, then.at).await?;
    let now = kv.now().await?;
    for span in [data_spans().to_vec(), tables_without(dropped.clone())].concat() {
        let mut rest = Some(Export::new(span, Some(to), now));
        while let Some(export) = rest {
            let page = kv.export(export).await?;
            let mut keys = Vec::new();
            for version in Versions(page.versions) {
                keys.push(Key::from(version?.key.as_slice()));
            }
            keys.dedup();
            for keys in keys.chunks(KEYS_AT_ONCE) {
                let values = past.multi_get(keys, ReadAt::Snapshot).await?;
                for (key, value) in keys.iter().zip(values) {
                    batch.put(key.clone(), value)?;
                    batch.txn.spill().await?;
                }
            }
            tracker.begin_step();
            rest = page.rest;
        }
    }
    keep_later_drops(&*batch.txn, &dropped).await?;
    end_holds(&*batch.txn, &following.primary.cluster, to).await?;
    batch.commit(following, Position::Applied(then)).await
}

/// A hold beyond the meeting point was placed by a later promotion, so trying again is of no use.
fn final_if_overtaken(error: SqlError) -> SqlError {
    if error.sqlstate == sqlstate::SERIALIZATION_FAILURE {
        lost("the two clusters no longer keep a common moment")
    } else {
        error
    }
}

/// The spans that are not among `earlier` are in use again. The hold has kept them from being erased.
async fn keep_later_drops(txn: &dyn KvTransaction, earlier: &[Span]) -> SqlResult<()> {
    // UNDROP has not let go of these yet, and would drop them later.
    if !records::scan(txn, kept_rows()).await?.is_empty() {
        return Err(overtaken());
    }
    for (key, value) in records::scan(txn, dropped_rows()).await? {
        let span = dropped_span(&key, &value)?;
        if is_permanent(&span) && !earlier.contains(&span) {
            records::lock_value(txn, &key).await?;
            txn.delete(key)?;
        }
    }
    Ok(())
}

/// Other standbys of this cluster may have erased those spans, so they are lost.
async fn end_holds(txn: &dyn KvTransaction, successor: &str, to: Timestamp) -> SqlResult<()> {
    let hold: Option<Timestamp> = records::lock_record(txn, &standby_hold_key(successor)).await?;
    if hold.is_none_or(|hold| hold > to) {
        return Err(lost("its own earlier versions are no longer kept"));
    }
    for (key, _) in records::scan(txn, Span::prefix(standby_hold_key(""))).await? {
        records::lock_value(txn, &key).await?;
        txn.delete(key)?;
    }
    Ok(())
}
