//! Analyzes the tables that are due, in the background.
//!
//! There is one task for each priority, and each analyzes one table at a time. A task works in steps,
//! a page of the scan or the final computation, and sleeps between them to stay within its share of one
//! core. The urgent task saves up several seconds while it is idle, so that it analyzes a freshly loaded
//! table at full speed.
//!
//! A large table can take hours at the routine rate. Each page is therefore read at a new timestamp, which holds
//! back no garbage collection, and the scan ends at the key that was last when it began.

use super::StatisticsService;
use catalog::TableDescriptor;
use catalog::keys::RowKeys;
use core_domain::services::Tracker;
use core_domain::{Key, ScanOptions, Span, SpansPage, StatementMode, TableId, TxnOptions};
use executor::statistics::activity::{Next, Priority};
use executor::statistics::sample::{Request, Sample};
use sql_base::cpu;
use sql_error::SqlResult;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// A task works for one part in so many of the time. The urgent one reads a growing table only each time that it has doubled.
const URGENT_SHARE: u32 = 4;
const ROUTINE_SHARE: u32 = 50;
const URGENT_BURST: Duration = Duration::from_secs(5);
const ROUTINE_BURST: Duration = Duration::from_millis(100);
/// A write that takes longer has mostly waited, as for an election. It is charged this much.
const WRITE_CHARGE_MAX: Duration = Duration::from_millis(100);
/// One read can step over millions of deleted rows. One that takes longer than this was more likely frozen.
const READ_CHARGE_MAX: Duration = Duration::from_secs(10);
const PAGE_BYTES: usize = 256 << 10;
/// A task that is woken waits this long, so that it wakes once for many commits.
const WAKE_DELAY: Duration = Duration::from_millis(500);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

impl StatisticsService {
    pub(super) async fn analyze_due_tables(self: Arc<Self>, priority: Priority, tracker: Tracker) {
        let (burst, share) = match priority {
            Priority::Urgent => (URGENT_BURST, URGENT_SHARE),
            Priority::Routine => (ROUTINE_BURST, ROUTINE_SHARE),
        };
        let mut throttle = Throttle::new(burst, share, Instant::now());
        let activity = &self.cache.activity;
        drop(self.is_loaded.subscribe().wait_for(|is_loaded| *is_loaded).await);
        loop {
            match self.next(priority) {
                Next::Analyze(claim) => {
                    match tracker.attempt(self.analyze(claim.table, &mut throttle, &tracker)).await
                    {
                        Ok(true) => activity.finish(&claim),
                        Ok(false) => {}
                        Err(error) => {
                            tracing::debug!(
                                target: "sql::server::statistics::automatic",
                                table = %claim.table, %error, "automatic analysis failed"
                            );
                            sleep(RETRY_PAUSE).await;
                        }
                    }
                }
                Next::Later => {
                    tracker.finish();
                    sleep(WAKE_DELAY).await;
                }
                Next::Nothing => {
                    tracker.finish();
                    activity.woken(priority).await;
                    sleep(WAKE_DELAY).await;
                }
            }
        }
    }

    fn next(&self, priority: Priority) -> Next {
        let activity = &self.cache.activity;
        if activity.is_empty() {
            return Next::Nothing;
        }
        let Some(catalog) = self.catalog.known() else { return Next::Nothing };
        // Read again under the lock of the counts: a new table is in the catalog before it is counted.
        activity.retain(|id| catalog.table_by_storage(id).is_some() || self.table(id).is_some());
        let is_enabled = |id| catalog.table_by_storage(id).is_some_and(|t| t.is_auto_analyzed());
        let rows = |id| self.cache.committed(id).map(|analysis| analysis.statistics.rows);
        activity.next(priority, Instant::now(), is_enabled, rows)
    }

    fn table(&self, id: TableId) -> Option<Arc<TableDescriptor>> {
        self.catalog.known()?.table_by_storage(id).cloned()
    }

    /// False if the analysis has become pointless on the way.
    async fn analyze(
        &self,
        id: TableId,
        throttle: &mut Throttle,
        tracker: &Tracker,
    ) -> SqlResult<bool> {
        throttle.wait(tracker).await;
        let table = self.table(id).filter(|_| !self.cache.is_being_analyzed(id));
        let Some(table) = table else { return Ok(false) };
        let mut sample = Sample::new(table.clone(), self.kv.now().await?);
        let all = RowKeys::new(&table).span();
        let last = ScanOptions { reverse: true, rows_max: 1, ..ScanOptions::default() };
        let last = self.read_page(&all, last, throttle).await?.rows.keys().next().map(Key::from);
        if last.is_none() && self.cache.committed(id).is_none() {
            // A new table is about to be filled: plans made for zero rows would be worse than the default.
            return Ok(true);
        }
        let mut rest = last.map(|key| Span::new(all.start, key.next()));
        while let Some(span) = rest {
            let options = ScanOptions { bytes_max: PAGE_BYTES, ..ScanOptions::default() };
            let page = self.read_page(&span, options, throttle).await?;
            let began = Instant::now();
            rest = sample.offer_page(page, span)?;
            throttle.charge(began.elapsed(), Instant::now());
            throttle.wait(tracker).await;
            let is_overtaken = self.cache.is_being_analyzed(id)
                || self
                    .cache
                    .committed(id)
                    .is_some_and(|known| known.sampled_at > sample.started_at);
            if is_overtaken || !self.table(id).is_some_and(|table| table.is_auto_analyzed()) {
                return Ok(false);
            }
        }
        let began = Instant::now();
        let previous = self.cache.committed(id);
        let analysis =
            sample.analyze(&Request { columns: &[], is_automatic: true, previous }, || {
                cpu::checkpoint(std::time::Instant::now(), || false);
                Ok(())
            })?;
        throttle.charge(began.elapsed(), Instant::now());
        let began = Instant::now();
        self.save(Arc::new(analysis)).await?;
        throttle.charge(began.elapsed().min(WRITE_CHARGE_MAX), Instant::now());
        Ok(true)
    }

    async fn read_page(
        &self,
        span: &Span,
        options: ScanOptions,
        throttle: &mut Throttle,
    ) -> SqlResult<SpansPage> {
        let txn = self.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let began = Instant::now();
        txn.begin_statement(StatementMode::Strong).await?;
        let page = txn.scan_spans(std::slice::from_ref(span), options, None).await?;
        throttle.charge_read(began.elapsed(), txn.statement().guarantee.waited, Instant::now());
        Ok(page)
    }
}

/// A token bucket of working time, which fills at one part in `share`.
struct Throttle {
    burst: Duration,
    share: u32,
    /// When the bucket is full again.
    full_at: Instant,
}

impl Throttle {
    fn new(burst: Duration, share: u32, now: Instant) -> Self {
        Self { burst, share, full_at: now }
    }

    fn charge(&mut self, work: Duration, now: Instant) {
        self.full_at = self.full_at.max(now) + work * self.share;
    }

    /// `waited` is the part of `took` that passed without a leader.
    fn charge_read(&mut self, took: Duration, waited: Duration, now: Instant) {
        self.charge(took.saturating_sub(waited).min(READ_CHARGE_MAX), now);
    }

    /// When work may go on.
    fn resumes_at(&self, now: Instant) -> Instant {
        now + self.full_at.saturating_duration_since(now).saturating_sub(self.burst * self.share)
    }

    async fn wait(&self, tracker: &Tracker) {
        tracker.pause();
        sleep_until(self.resumes_at(Instant::now())).await;
        tracker.begin_step();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_read_is_charged_except_for_its_wait() {
        let (now, seconds) = (Instant::now(), Duration::from_secs);
        let mut throttle = Throttle::new(Duration::ZERO, 50, now);
        throttle.charge_read(seconds(5), seconds(2), now);
        assert_eq!(throttle.resumes_at(now), now + seconds(150));
    }

    #[test]
    fn endless_work_gets_the_burst_at_once_and_then_its_share() {
        let start = Instant::now();
        let (step, mut now) = (Duration::from_millis(10), start);
        let mut throttle = Throttle::new(Duration::from_secs(1), 50, start);
        let mut work_until = |end: Duration| {
            let mut worked = Duration::ZERO;
            while now < start + end {
                (now, worked) = (now + step, worked + step);
                throttle.charge(step, now);
                now = throttle.resumes_at(now);
            }
            worked.as_secs_f64()
        };
        assert_eq!(work_until(Duration::from_secs(1)), 1.0);
        let later = work_until(Duration::from_secs(1001));
        assert!((19.9..20.1).contains(&later), "{later} s of 1000");
    }
}
