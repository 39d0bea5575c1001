//! Runs the steps of a change on all rows: directly, beside writers, or staged by a job.

use crate::online::Backlog;
use crate::staging::{Output, Staging};
use crate::steps::{Step, Work, estimated_rows};
use catalog::Catalog;
use core_domain::{Key, Span, TableId};
use executor::execution::ExecContext;
use schema_changes::checkpoint::IndexIds;
use sql_error::SqlResult;
use std::sync::Arc;

pub(crate) struct Steps<'a> {
    pub steps: Vec<Step>,
    /// The catalog before the statement.
    pub old: &'a Catalog,
    /// Only the change's own transaction can use the sequences that it creates or alters.
    pub changes_sequences: bool,
}

impl Steps<'_> {
    /// Returns whether the result includes staged work.
    pub async fn run(
        mut self,
        mut backlog: Option<&mut Backlog>,
        staging: Option<Staging>,
        ctx: &ExecContext,
    ) -> SqlResult<bool> {
        let reported = self.steps.iter().filter_map(|step| step.work.kind(self.old));
        ctx.host.progress().expect_steps(reported.count());
        let is_staged = match backlog.as_deref_mut().zip(staging) {
            Some((backlog, staging)) => self.stage(backlog, staging, ctx).await?,
            None => false,
        };
        // After this round, one timestamp shows both the staged rows and the other tables.
        let at = match backlog.as_mut().filter(|_| !self.steps.is_empty()) {
            Some(backlog) => Some(backlog.advance(ctx).await?),
            None => None,
        };
        for step in std::mem::take(&mut self.steps) {
            self.report(&step);
            let own = at.map_or_else(|| step.ctx.clone(), |at| Arc::new(step.ctx.fixed_at(at)));
            step.work.run(&mut Output::default(), &own).await?;
            if let Some(backlog) = &mut backlog {
                backlog.follow(step);
            }
        }
        Ok(is_staged)
    }

    /// Runs and removes the steps that can be staged. Returns whether there were any.
    async fn stage(
        &mut self,
        backlog: &mut Backlog,
        staging: Staging,
        ctx: &ExecContext,
    ) -> SqlResult<bool> {
        let (mut staged, mut targets) = (Vec::new(), Vec::<(TableId, Span)>::new());
        for step in std::mem::take(&mut self.steps) {
            let source = step.work.scanned().table.id;
            let target = self.target(&step.work, &staging.numbers.index_ids);
            let is_of_staged_copy = matches!(step.work, Work::Index { is_filled: true, .. })
                && targets.last().is_some_and(|(_, span)| span.start == Key::table_prefix(source));
            match target.filter(|_| backlog.expects_writers(source)) {
                Some(span) => {
                    targets.push((source, span));
                    staged.push((step, Some(targets.len() - 1)));
                }
                None if is_of_staged_copy => staged.push((step, None)),
                None => self.steps.push(step),
            }
        }
        if staged.is_empty() && staging.resumed.is_none() {
            return Ok(false);
        }
        let at = match &staging.resumed {
            Some(resumed) => backlog.begin_at(resumed.at)?,
            None => backlog.advance(ctx).await?,
        };
        let mut output = Output::staged(staging, targets, at, ctx)?;
        for (step, position) in staged {
            self.report(&step);
            if position.is_some() {
                let own = Arc::new(step.ctx.fixed_at(at));
                match position == Some(output.finished()) {
                    true => step.work.run(&mut output, &own).await?,
                    false => step.work.adopt(&own).await?,
                }
            }
            backlog.follow(step);
        }
        output.commit().await.map(|()| true)
    }

    /// The span that `work` fills, if other transactions than the change's own can write it. What routines write must be rolled
    /// back with the change. The builds of vector and exclusion indexes read their own entries.
    fn target(&self, work: &Work, reserved: &IndexIds) -> Option<Span> {
        match work {
            _ if work.calls_routine() => None,
            Work::Rewrite(rewriting) => {
                let needs_own_transaction = self.changes_sequences && rewriting.is_volatile()
                    || rewriting.to.indexes.iter().any(|index| index.calls_routine());
                (!needs_own_transaction)
                    .then(|| Span::prefix(Key::table_prefix(rewriting.to.table.id)))
            }
            Work::Index { code, id, is_filled: false }
                if reserved.contains(code.table.oid, *id) =>
            {
                let index = code.index(*id).ok()?;
                (index.vector.is_none() && index.index.exclusion.is_empty())
                    .then(|| Span::prefix(Key::index_prefix(code.table.id, *id)))
            }
            Work::Index { .. } | Work::IndexCheck { .. } | Work::Test(_) | Work::ForeignKey(_) => {
                None
            }
        }
    }

    fn report(&self, step: &Step) {
        if let Some(kind) = step.work.kind(self.old) {
            let table = &step.work.scanned().table;
            step.ctx.host.progress().begin_step(kind, table.oid, estimated_rows(table, &step.ctx));
        }
    }
}
