//! What schema changes need of their node and the others: progress reports, and disk space.

use super::Server;
use super::peers::{Question, Unheard};
use core_domain::{Feature, Span};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashMap;
use std::time::Duration;
use system_tables::ChangeProgress;

impl Server {
    pub(super) fn changes(&self) -> HashMap<i32, ChangeProgress> {
        self.sessions()
            .iter()
            .filter_map(|core| Some((core.pid, core.progress.report()?)))
            .collect()
    }

    /// By process id. Below cluster version 9, only those of this node.
    pub(crate) async fn changes_of_all(&self) -> (HashMap<i32, ChangeProgress>, Unheard) {
        if self.require_feature(Feature::SchemaChangeJobs).is_err() {
            return (self.changes(), Unheard::default());
        }
        let (reports, unheard) = self.ask_all::<HashMap<_, _>>(&Question::Changes).await;
        (reports.into_iter().flatten().chain(self.changes()).collect(), unheard)
    }

    /// How long dropped tables are kept, as far as this node has a say. Zero while its disk is nearly full.
    pub fn undrop_retention(&self) -> Duration {
        match self.require_feature(Feature::Undrop).is_err()
            || self.config.cluster_view.is_short_of_space()
        {
            true => Duration::ZERO,
            false => self.settings.current().duration("undrop_retention"),
        }
    }

    /// As [`Question::RoomForCopies`] is answered.
    pub(super) fn lack_of_room(&self, spans: &[(Span, u64)]) -> Option<(u64, u64)> {
        let view = &self.config.cluster_view;
        let stored = |(span, limit): &(Span, u64)| {
            view.file_bytes(span).iter().map(|(_, bytes)| bytes).sum::<u64>().min(*limit)
        };
        let bytes = spans.iter().map(stored).sum();
        (bytes > 0 && !view.has_room(bytes)).then_some((self.config.node.0, bytes))
    }

    /// Nodes that do not answer are not counted.
    ///
    /// # Errors
    /// 53100 if a node has no room for a copy of what it holds of `spans`, each up to its limit.
    pub(crate) async fn require_room(&self, spans: Vec<(Span, u64)>) -> SqlResult<()> {
        let mut answers = vec![self.lack_of_room(&spans)];
        if !spans.is_empty() && self.require_feature(Feature::SchemaChangeJobs).is_ok() {
            answers.extend(self.ask_all::<Option<_>>(&Question::RoomForCopies(spans)).await.0);
        }
        let Some((node, bytes)) = answers.into_iter().flatten().next() else { return Ok(()) };
        let message = format!("node {node} has too little disk space for this schema change");
        Err(SqlError::new(sqlstate::DISK_FULL, message).with_detail(format!(
            "The change would write at least {} MB there.",
            bytes.div_ceil(1 << 20)
        )))
    }
}
