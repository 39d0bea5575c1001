//! One session's conversation, from its first ReadyForQuery to its end.
//!
//! ```text
//!            ┌──── idle: wait for a frame, a notification, a drain, an idle timeout ◀─────┐
//!            ▼                                                                            │
//!      Query ── split, plan, execute each, commit ── ReadyForQuery, flush ────────────────┤
//!      Parse, Bind, Describe, Execute, Close ── answers gather ── (an error: skip) ──┐    │
//!            ▲                                                                       │    │
//!            └───────────────────────────────────────────────────────────────────────┘    │
//!      Sync ── commit ── ReadyForQuery, flush ────────────────────────────────────────────┘
//! ```
//!
//! The loop owns the socket, the buffers and the session; statements run inside it, so a client that
//! does not read slows down nothing but its own query. A panic below ends this session only.
//!
//! Whatever need not wait is answered without a future: those of statements are kilobytes, and would
//! be copied for every message. The extended protocol is in `extended.rs`, COPY in `copy.rs`.

use crate::channel::{Channel, Frame};
use crate::drain::{Drain, Stage};
use crate::encoding::convert_texts;
use crate::extended::Extended;
use crate::failure::Failure;
use crate::limits::{Limits, idle};
use crate::proxied::reports::{Asked, Escort, TICKET_RENEWAL};
use crate::proxy_protocol::Report;
use crate::serve::goodbye;
use crate::startup::Opened;
use core_domain::out_of_line;
use datum::Datum;
use frontend::{Formats, Message};
use futures::FutureExt as _;
use futures::future::OptionFuture;
use sql::{
    Answer, ColumnDesc, Measurement, Outcome, Prepared, RowStream, Session, Severity, SqlError,
    Start, TransactionStatus,
};
use std::borrow::Cow;
use std::io::ErrorKind;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Instant;
use telemetry::{TraceParent, trace};

/// Rows asked for at a time; between two batches the buffer is relieved and a cancel can strike.
const ROWS_PER_BATCH: usize = 512;

/// Decoding a message of this size and its values takes milliseconds.
const LONG_FRAME_BYTES: usize = 256 << 10;

pub struct Connection {
    pub(crate) channel: Channel,
    pub(crate) session: Box<Session>,
    pub(crate) extended: Extended,
    pub(crate) limits: Limits,
    pub(crate) drain: Drain,
    /// Set if a proxy can move the session.
    pub(crate) escort: Option<Box<Escort>>,
}

/// How a statement ended, before the client is told.
pub(crate) enum Ended {
    Complete(Cow<'static, str>),
    Empty,
}

impl Ended {
    /// The rows that its tag counts.
    pub(crate) fn rows(&self) -> u64 {
        match self {
            Ended::Complete(tag) => {
                tag.rsplit(' ').next().and_then(|rows| rows.parse().ok()).unwrap_or(0)
            }
            Ended::Empty => 0,
        }
    }
}

/// What the loop does next.
enum Next {
    Continue,
    Leave,
}

impl Connection {
    pub fn new(channel: Channel, opened: Opened, drain: Drain) -> Connection {
        let Opened { session, escort, unnamed } = opened;
        let (extended, limits) = (Extended::with_unnamed(unnamed), Limits::default());
        Connection { channel, session, extended, limits, drain, escort }
    }

    /// Serves the client until one of the two sides has had enough.
    pub async fn run(mut self) {
        let failure = match AssertUnwindSafe(self.converse()).catch_unwind().await {
            Ok(Ok(())) => None,
            Ok(Err(failure)) => Some(failure),
            Err(_) => {
                // The session's state is anyone's guess: it is dropped, not closed.
                tracing::error!("a session panicked and was ended");
                let error = SqlError::fatal("XX000", "internal error: the session panicked");
                self.channel.error(&error);
                goodbye(self.channel).await;
                return;
            }
        };
        self.report_end(failure.as_ref());
        if let Some(Failure::Statement(error)) = &failure {
            self.channel.error(error);
        }
        let Connection { channel, session, .. } = self;
        if let Some(Failure::Gone(error)) = &failure {
            tracing::debug!(%error, "client left");
        }
        // Locks are given back before the goodbye, which may have to wait for a slow client.
        session.close().await;
        if !matches!(&failure, Some(Failure::Gone(error)) if error.kind() == ErrorKind::TimedOut) {
            goodbye(channel).await;
        }
    }

    async fn converse(&mut self) -> Result<(), Failure> {
        let drain = self.drain.clone();
        let drain_begins = drain.reached(Stage::AwaitPools);
        tokio::pin!(drain_begins);
        let mut renewal =
            self.escort.is_some().then(|| Box::pin(tokio::time::sleep(TICKET_RENEWAL)));
        out_of_line(|| self.begin()).await?;
        let mut idle_since = None;
        loop {
            // Not into a pipeline's unfinished answers.
            let in_pipeline = self.extended.in_pipeline || self.extended.skipping;
            let may_speak = self.is_idle() && !in_pipeline;
            let is_draining = drain.has_reached(Stage::AwaitPools);
            // Also a client that never pauses between its statements hears of a drain.
            if is_draining
                && (drain.has_reached(Drain::closing_stage(!may_speak))
                    || may_speak && self.can_move())
            {
                return Err(shutting_down().into());
            }
            if renewal.is_some() {
                // Or each renewal would restart the idle timeouts.
                idle_since.get_or_insert_with(tokio::time::Instant::now);
            }
            if !in_pipeline {
                self.session.core().end_request();
            }
            sql::await_client();
            let mut frame = match self.channel.take_frame()? {
                Some(frame) => frame,
                None => tokio::select! {
                    biased;
                    frame = self.channel.read_frame() => frame?,
                    () = &mut drain_begins, if !is_draining => continue,
                    () = drain.ends_wait(!may_speak), if is_draining => return Err(shutting_down().into()),
                    Some(()) = OptionFuture::from(renewal.as_mut()), if self.escort.is_some() => {
                        renewal = Some(Box::pin(tokio::time::sleep(TICKET_RENEWAL)));
                        self.report_ticket();
                        continue;
                    }
                    since = idle(&self.session, idle_since, may_speak) => {
                        let since = since?;
                        self.send_notifications(Some(since)).await?;
                        self.flush_idle(Some(since)).await?;
                        idle_since = Some(since);
                        continue;
                    }
                },
            };
            if is_draining && may_speak && self.is_pool_check(&frame) {
                return Err(shutting_down().into());
            }
            idle_since = None;
            self.note_message(frame.tag);
            if frame.tag != b'S' {
                self.release_held();
            }
            if frame.body.len() >= LONG_FRAME_BYTES {
                sql::release_worker();
            }
            let encoding = self.follow_encoding();
            let has_statement = matches!(frame.tag, b'Q' | b'P' | b'B' | b'E');
            let handled = if let Some(refusal) = frame.refusal
                && !self.extended.skipping
                && frame.tag != b'd'
            {
                self.session.fail();
                out_of_line(|| self.undecodable(frame.tag, SqlError::from(refusal).into())).await
            } else if has_statement
                && !self.extended.skipping
                && self.session.needs_admission(may_speak)
                && let Err(error) = out_of_line(|| self.session.await_admission(may_speak)).await
            {
                match is_fatal(&error) {
                    true => Err(error.into()),
                    false => out_of_line(|| self.undecodable(frame.tag, error.into())).await,
                }
            } else if encoding.needs_conversion()
                && !self.extended.skipping
                && let Err(error) = convert_texts(&mut frame, encoding)
            {
                self.session.fail();
                out_of_line(|| self.undecodable(frame.tag, error.into())).await
            } else {
                match self.answer_at_once(&frame) {
                    Some(answered) => answered.map(|()| Next::Continue),
                    None => self.handle(frame).await,
                }
            };
            match handled {
                Ok(Next::Continue) => {}
                Ok(Next::Leave) => return Ok(()),
                Err(Failure::Statement(error)) if is_fatal(&error) => return Err(error.into()),
                Err(Failure::Statement(error)) => {
                    self.send_error(error);
                    out_of_line(|| self.free_locks_after_error()).await;
                    // Some clients wait for it before they send Sync.
                    self.flush_idle(None).await?;
                }
                Err(gone) => return Err(gone),
            }
            if self.channel.is_full() {
                self.flush_idle(None).await?;
            }
        }
    }

    /// Not only at Sync: a client that has stopped reading may never get there.
    async fn free_locks_after_error(&mut self) {
        self.session.fail();
        if !self.session.is_implicit() {
            self.session.free_what_failed().await;
        } else if let Err(error) = self.session.end_implicit().await {
            tracing::debug!(%error, "rolling back a failed pipeline");
        }
    }

    /// Errors of the extended protocol are noted here, so that the rest up to Sync is skipped.
    async fn handle(&mut self, frame: Frame) -> Result<Next, Failure> {
        if self.extended.skipping && !matches!(frame.tag, b'S' | b'X') {
            return Ok(Next::Continue);
        }
        let message = match frontend::decode(frame.tag, &frame.body) {
            Ok(message) => message,
            Err(malformed) => {
                self.session.fail();
                return out_of_line(|| self.undecodable(frame.tag, malformed.into())).await;
            }
        };
        match message {
            Message::Query(sql) => {
                out_of_line(|| self.simple_query(sql)).await?;
                self.ready().await?;
            }
            Message::Sync => {
                self.extended.skipping = false;
                self.ready().await?;
            }
            Message::Flush => self.flush_idle(None).await?,
            Message::Terminate => return Ok(Next::Leave),
            // What is left of a COPY whose end the client has not heard of yet.
            Message::CopyData | Message::CopyDone | Message::CopyFail(_) => {}
            Message::FunctionCall { function, arguments } => {
                let result = out_of_line(|| self.call_function(function, &arguments)).await;
                out_of_line(|| self.report_failure(result)).await?;
                self.ready().await?;
            }
            Message::Password => {
                return Err(SqlError::fatal("08P01", "invalid frontend message type 112").into());
            }
            extended @ (Message::Parse { .. }
            | Message::Bind(_)
            | Message::Describe { .. }
            | Message::Execute { .. }
            | Message::Close { .. }) => {
                self.extended.in_pipeline = true;
                if let Err(failure) = out_of_line(|| self.extended_message(extended)).await {
                    self.extended.skipping = true;
                    return Err(failure);
                }
            }
        }
        Ok(Next::Continue)
    }

    /// The frame was whole, but its body was not, or it was not admitted: an ordinary error of that message's protocol.
    async fn undecodable(&mut self, tag: u8, failure: Failure) -> Result<Next, Failure> {
        match tag {
            b'P' | b'B' | b'D' | b'E' | b'C' | b'H' => {
                self.extended.skipping = true;
                Err(failure)
            }
            b'S' => Err(fatal(failure)),
            _ => {
                if let Failure::Statement(error) = &failure {
                    self.channel.error(error);
                }
                self.ready().await?;
                Ok(Next::Continue)
            }
        }
    }

    /// Several statements in one Query are one transaction, unless they say otherwise.
    async fn simple_query(&mut self, sql: &str) -> Result<(), Failure> {
        self.extended.forget_unnamed();
        let result = self.simple_statements(sql).await;
        self.report_failure(result).await
    }

    /// For a message that is answered with ReadyForQuery. An error of its statement does not end the conversation.
    async fn report_failure(&mut self, result: Result<(), Failure>) -> Result<(), Failure> {
        if let Err(Failure::Statement(error)) = result {
            self.send_notices();
            if is_fatal(&error) {
                return Err(error.into());
            }
            self.send_error(error);
            // Rolls back what the statements before have done. Its own troubles come second.
            if let Err(second) = self.session.end_implicit().await {
                tracing::debug!(%second, "rolling back a failed query");
            }
            return Ok(());
        }
        result
    }

    async fn simple_statements(&mut self, sql: &str) -> Result<(), Failure> {
        if self.session.is_for_replication()
            && out_of_line(|| self.replication_command(sql)).await?
        {
            return Ok(());
        }
        let (mut began, parent) = (Instant::now(), TraceParent::of_sql(sql));
        if let Some((prepared, values)) = self.session.plan_lifted(sql).await? {
            self.session.planned(&prepared, parent, began);
            self.rehearse(|| Some(Asked::Query));
            let measurement = self.session.start_statement(&prepared, Start::With(&values));
            let ended =
                trace::within(measurement.span(), self.simple_statement(&prepared, values)).await;
            self.finish_statement(&prepared, measurement, ended.as_ref().map(Ended::rows));
            self.end_statement(&ended?);
            return Ok(());
        }
        let statements = self.session.split(sql)?;
        let several = statements.len() > 1;
        if statements.is_empty() {
            self.channel.out.empty_query();
        }
        for (index, statement) in statements.iter().enumerate() {
            if several {
                self.session.begin_implicit();
            }
            let prepared = self.session.plan(statement).await?;
            self.rehearse(|| (index + 1 == statements.len()).then_some(Asked::Query));
            self.session.planned(&prepared, parent, began);
            let measurement = self.session.start_statement(&prepared, Start::With(&[]));
            let span = measurement.span();
            let ended =
                trace::within(span.clone(), self.simple_statement(&prepared, Vec::new())).await;
            if several && index + 1 == statements.len() && ended.is_ok() {
                // The commit is part of the last statement's time and trace.
                self.rehearse_end(Some(ended.as_ref().ok()));
                let loan = self.channel.lend();
                let committed = trace::within(span, self.session.end_implicit()).await;
                drop(loan);
                let rows = committed.as_ref().map(|()| ended.as_ref().map_or(0, Ended::rows));
                self.session.finish_statement(&prepared, measurement, rows);
                committed?;
            } else {
                self.finish_statement(&prepared, measurement, ended.as_ref().map(Ended::rows));
            }
            self.end_statement(&ended?);
            began = Instant::now();
        }
        Ok(())
    }

    async fn simple_statement(
        &mut self,
        prepared: &Arc<Prepared>,
        values: Vec<Datum>,
    ) -> Result<Ended, Failure> {
        if let Some(Answer { row, tag }) = self.session.try_execute(prepared, &values) {
            if let Some(columns) = &prepared.columns {
                self.channel.out.row_description(columns, Formats::TEXT);
                if let Some(row) = &row {
                    let sent =
                        self.channel.out.data_row(row, columns, Formats::TEXT, &self.session);
                    sent.inspect_err(|_| self.session.fail())?;
                }
            }
            return Ok(Ended::Complete(tag.into()));
        }
        self.limits.statement_begins(&self.session);
        let core = prepared.reports_progress().then(|| self.session.core().clone());
        let executing = self.session.execute_simple(prepared, values);
        match crate::sending::with_progress(&mut self.channel, core, executing).await? {
            Outcome::Rows { columns, mut rows } => {
                self.channel.out.row_description(&columns, Formats::TEXT);
                while self.send_rows(&columns, &mut rows, Formats::TEXT, ROWS_PER_BATCH).await? > 0
                {
                }
                Ok(Ended::Complete(rows.tag().into()))
            }
            Outcome::Complete { tag } => Ok(Ended::Complete(tag.into())),
            Outcome::CopyIn(copy) => out_of_line(|| self.copy_in(copy)).await,
            Outcome::CopyOut(copy) => out_of_line(|| self.copy_out(copy)).await,
            Outcome::Empty => Ok(Ended::Empty),
        }
    }

    /// Sends the next rows, at most `rows_max`; zero means that there are none left.
    pub(crate) async fn send_rows(
        &mut self,
        columns: &[ColumnDesc],
        rows: &mut RowStream,
        formats: Formats<'_>,
        rows_max: usize,
    ) -> Result<usize, Failure> {
        let rows_max = rows_max.min(ROWS_PER_BATCH);
        let is_cancelled = self.session.core().is_cancelled();
        // Outside a block, rows that are all in memory belong to a transaction that has ended.
        if rows.is_ready() && self.is_idle() && !self.session.is_implicit() {
            self.limits.statement_committed();
        }
        let mut sent = 0;
        while !is_cancelled
            && sent < rows_max
            && let Some(row) = rows.next_stored()
        {
            if self.session.core().has_notices() {
                self.send_notices();
            }
            let out = &mut self.channel.out;
            let written = out.stored_row(&row, columns, formats, &self.session);
            self.note(written)?;
            self.pace_rows().await?;
            sent += 1;
        }
        if sent > 0 {
            return Ok(sent);
        }
        let ready = if is_cancelled { None } else { rows.next_ready(rows_max) };
        let batch = match ready {
            Some(batch) => batch,
            None => {
                let _loan = self.channel.lend();
                self.limits.bound(&mut self.session, rows.next(rows_max)).await?
            }
        };
        let Some(batch) = batch else { return Ok(0) };
        // What was said while they were made comes before them.
        if self.session.core().has_notices() {
            self.send_notices();
        }
        for row in &batch {
            let written = self.channel.out.data_row(row, columns, formats, &self.session);
            self.note(written)?;
            self.pace_rows().await?;
        }
        Ok(batch.len())
    }

    /// Tells the session how a statement has ended.
    pub(crate) fn finish_statement(
        &mut self,
        prepared: &Prepared,
        measurement: Measurement,
        rows: Result<u64, &Failure>,
    ) {
        match rows {
            Ok(rows) => self.session.finish_statement(prepared, measurement, Ok(rows)),
            Err(Failure::Statement(error)) => {
                self.session.finish_statement(prepared, measurement, Err(error))
            }
            Err(Failure::Gone(_)) => {
                let error = SqlError::fatal("08006", "connection to client lost");
                self.session.finish_statement(prepared, measurement, Err(&error));
            }
        }
    }

    /// The session does not know of rows that cannot be sent.
    pub(crate) fn note(&mut self, written: Result<(), SqlError>) -> Result<(), Failure> {
        Ok(written.inspect_err(|_| self.session.fail())?)
    }

    /// Notices, then CommandComplete or EmptyQueryResponse.
    pub(crate) fn end_statement(&mut self, ended: &Ended) {
        self.follow_encoding();
        self.send_notices();
        self.report_statement_end();
        match ended {
            Ended::Complete(tag) => self.channel.out.command_complete(tag),
            Ended::Empty => self.channel.out.empty_query(),
        }
    }

    /// For the error of a statement, which may show values that the session's role may not read.
    pub fn send_error(&mut self, mut error: SqlError) {
        self.session.redact(&mut error);
        self.session.explain_loss(&mut error);
        if error.is_lost_lock() {
            self.channel.report_ahead(&Report::LostLock);
        }
        self.report_statement_end();
        self.channel.error(&error);
    }

    pub(crate) fn send_notices(&mut self) {
        for notice in self.session.take_notices() {
            self.channel.out.notice(&notice);
        }
    }

    fn is_idle(&self) -> bool {
        self.session.status() == TransactionStatus::Idle
    }

    /// Any message that is answered with ReadyForQuery ends a pipeline, not only Sync.
    pub(crate) async fn ready(&mut self) -> Result<(), Failure> {
        self.end_pipeline().await?;
        self.follow_encoding();
        self.send_notices();
        if self.is_idle() {
            self.send_notifications(None).await?;
        }
        for (name, value) in self.session.take_parameter_changes() {
            self.channel.out.parameter_status(name, &value);
        }
        let status = self.session.status();
        match status {
            TransactionStatus::Idle => self.forget_portals(),
            TransactionStatus::Failed => self.session.free_what_failed().await,
            TransactionStatus::InTransaction => {}
        }
        self.extended.in_pipeline = false;
        self.report_ready();
        self.channel.out.ready_for_query(status);
        self.flush_idle(None).await
    }
}

pub(crate) fn is_fatal(error: &SqlError) -> bool {
    matches!(error.severity, Severity::Fatal | Severity::Panic)
}

fn fatal(failure: Failure) -> Failure {
    match failure {
        Failure::Statement(mut error) => {
            error.severity = Severity::Fatal;
            Failure::Statement(error)
        }
        Failure::Gone(error) => Failure::Gone(error),
    }
}

pub(crate) fn shutting_down() -> SqlError {
    SqlError::fatal("57P01", "terminating connection due to administrator command")
}
