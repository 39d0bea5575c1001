//! How far a session's schema change has come. The change reports each page of rows, and pauses there if it is paced.

use async_trait::async_trait;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;
use system_tables::{ChangeKind, ChangePhase, ChangeProgress};

#[derive(Default)]
pub struct Progress {
    /// `None` while no change works on rows.
    report: Mutex<Option<ChangeProgress>>,
    pacer: Mutex<Option<Arc<dyn Pacer>>>,
    /// When the last pause ended. All readers of a change wait for one pause.
    resumed: tokio::sync::Mutex<Option<Instant>>,
}

/// Leaves room for clients while a change reads and writes in bulk.
#[async_trait]
pub trait Pacer: Send + Sync {
    /// The last `bytes` were worked on since `began`.
    async fn pause(&self, report: ChangeProgress, began: Instant, bytes: usize);
}

/// Ends the report when it is dropped.
pub struct Reporting<'a>(&'a Progress);

impl Progress {
    /// The report has no row until a step begins.
    pub fn begin(&self, pacer: Option<Arc<dyn Pacer>>) -> Reporting<'_> {
        *self.report.lock() = Some(ChangeProgress::default());
        *self.pacer.lock() = pacer;
        if let Ok(mut resumed) = self.resumed.try_lock() {
            *resumed = None;
        }
        Reporting(self)
    }

    /// Goes on with an earlier `report` of the transaction, without pauses.
    pub fn resume(&self, report: Option<ChangeProgress>) -> Reporting<'_> {
        *self.report.lock() = report;
        Reporting(self)
    }

    pub fn expect_steps(&self, steps: usize) {
        if let Some(report) = &mut *self.report.lock() {
            report.steps = steps;
        }
    }

    /// `rows_total` is an estimate, or zero if there is none.
    pub fn begin_step(&self, kind: ChangeKind, table: u32, rows_total: u64) {
        if let Some(report) = &mut *self.report.lock() {
            let (step, steps) = (report.step + 1, report.steps);
            *report = ChangeProgress {
                kind,
                table,
                rows_total,
                step,
                steps,
                ..ChangeProgress::default()
            };
        }
    }

    pub fn enter(&self, phase: ChangePhase) {
        if let Some(report) = &mut *self.report.lock() {
            report.phase = phase;
        }
    }

    pub fn report(&self) -> Option<ChangeProgress> {
        self.report.lock().filter(|report| report.table != 0)
    }

    pub(crate) async fn advance(&self, rows: usize, bytes: usize) {
        let report = self.report.lock().as_mut().map(|report| {
            report.rows_done += rows as u64;
            *report
        });
        let Some((pacer, report)) = self.pacer.lock().clone().zip(report) else { return };
        let mut resumed = self.resumed.lock().await;
        pacer.pause(report, resumed.unwrap_or_else(Instant::now), bytes).await;
        *resumed = Some(Instant::now());
    }
}

impl Drop for Reporting<'_> {
    fn drop(&mut self) {
        (*self.0.report.lock(), *self.0.pacer.lock()) = (None, None);
    }
}
