//! One scan that several copies of a subplan read at the same time.
//!
//! The scan is cut into pieces, and each copy takes the next piece when it has finished its last. Pieces in different
//! ranges are therefore read in parallel, as are those within one range. While short transactions need some of the cores, as many
//! readers pause between two pieces.

use super::ExecContext;
use core_domain::{Key, KvReads, ReadAt, ScanOptions, Span};
use plan::physical::Node;
use sql_error::SqlResult;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::Mutex;

/// Keys are not spread evenly, so there are more pieces than readers.
const PIECES_PER_READER: usize = 8;

const PAUSE: Duration = Duration::from_millis(5);
/// Then a reader takes a piece anyway, so that it does not depend on the progress of the others.
const PAUSES_MAX: usize = 200;

pub struct SharedScan {
    node: Arc<Node>,
    readers: usize,
    paused: AtomicUsize,
    /// `None` until the first reader comes.
    pieces: Mutex<Option<VecDeque<Vec<Span>>>>,
}

impl SharedScan {
    /// `node` is a read.
    pub fn new(node: &Arc<Node>, readers: usize) -> Self {
        sql_base::cpu::end_short_work();
        Self { node: node.clone(), readers, paused: AtomicUsize::new(0), pieces: Mutex::default() }
    }

    pub(crate) fn is_of(&self, node: &Arc<Node>) -> bool {
        Arc::ptr_eq(&self.node, node)
    }

    /// Returns whether this reader is the first, whose spans it takes and cuts into pieces.
    pub(crate) async fn join(
        &self,
        take_spans: impl FnOnce() -> Vec<Span>,
        ctx: &ExecContext,
    ) -> SqlResult<bool> {
        let mut pieces = self.pieces.lock().await;
        if pieces.is_some() {
            return Ok(false);
        }
        let (spans, count) = (take_spans(), self.readers * PIECES_PER_READER);
        let mut all = VecDeque::new();
        if spans.len() >= self.readers {
            all.extend(spans.chunks(spans.len().div_ceil(count)).map(<[Span]>::to_vec));
        } else {
            for span in &spans {
                all.extend(
                    cut_span(span, self.readers / spans.len(), ctx.read_at, &*ctx.txn)
                        .await?
                        .into_iter()
                        .map(|piece| vec![piece]),
                );
            }
        }
        *pieces = Some(all);
        Ok(true)
    }

    /// For a reader that has finished its piece.
    pub(crate) async fn next_piece(&self) -> Option<Vec<Span>> {
        self.give_way().await;
        self.pieces.lock().await.as_mut().and_then(VecDeque::pop_front)
    }

    /// Pauses while there are pieces left, and more readers run than there are spare cores.
    async fn give_way(&self) {
        for _ in 0..PAUSES_MAX {
            let Some(spare) = admission::controller().spare_cores() else { return };
            let is_over = self.pieces.lock().await.as_ref().is_none_or(VecDeque::is_empty);
            let join = |paused: usize| (paused + spare < self.readers).then_some(paused + 1);
            let order = Ordering::Relaxed;
            if is_over || self.paused.try_update(order, order, join).is_err() {
                return;
            }
            tokio::time::sleep(PAUSE).await;
            self.paused.fetch_sub(1, order);
        }
    }
}

/// How many readers may share a scan: one for each core, and two even on one core, if the session allows it.
pub fn readers_max(ctx: &ExecContext) -> usize {
    static CORES: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    CORES.max(2).min(ctx.planner().parallel_workers.saturating_add(1))
}

/// Adjacent spans that make up `span`, enough of them to keep so many `readers` busy.
pub async fn cut_span(
    span: &Span,
    readers: usize,
    read_at: ReadAt,
    txn: &dyn KvReads,
) -> SqlResult<Vec<Span>> {
    let end = async |reverse| {
        let options = ScanOptions { read_at, reverse, rows_max: 1, ..ScanOptions::default() };
        txn.scan(span, options).await.map(|mut page| page.rows.pop())
    };
    let cuts = match (end(false).await?, end(true).await?) {
        (Some((first, _)), Some((last, _))) => {
            between(first.as_ref(), last.as_ref(), readers * PIECES_PER_READER)
        }
        _ => Vec::new(),
    };
    Ok(cut_at(span, &cuts))
}

/// `cuts` ascend within `span`.
pub fn cut_at(span: &Span, cuts: &[Key]) -> Vec<Span> {
    let starts = std::iter::once(&span.start).chain(cuts);
    let ends = cuts.iter().chain([&span.end]);
    starts.zip(ends).map(|(start, end)| Span::new(start.clone(), end.clone())).collect()
}

/// Keys at equal distances that cut the way from `first` to `last` into at most `count` parts.
pub fn between(first: &[u8], last: &[u8], count: usize) -> Vec<Key> {
    let common = first.iter().zip(last).take_while(|(a, b)| a == b).count();
    let number = |key: &[u8]| {
        u64::from_be_bytes(std::array::from_fn(|at| key.get(common + at).copied().unwrap_or(0)))
    };
    let (low, high) = (number(first), number(last));
    let step = high.saturating_sub(low) / count as u64;
    let key =
        |part: u64| Key::from([&first[..common], &(low + part * step).to_be_bytes()].concat());
    (1..count as u64).filter(|_| step > 0).map(key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cuts_ascend_strictly_between_the_two_keys() {
        let pairs: [(&[u8], &[u8]); 4] = [
            (b"ab", b"abzz"),
            (b"a\0\0\x01", b"a\0\xff\xff"),
            (b"a\xff\xff\xff\xff\xff\xff\xff\xff\xff", b"c"),
            (b"", b"\xff"),
        ];
        for (first, last) in pairs {
            let cuts = between(first, last, 16);
            assert_eq!(cuts.len(), 15);
            let all = std::iter::once(first).chain(cuts.iter().map(Key::as_slice)).chain([last]);
            assert!(all.is_sorted_by(|a, b| a < b), "{cuts:?}");
        }
        assert!(between(b"same", b"same", 16).is_empty());
    }
}
