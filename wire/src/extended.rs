//! The extended protocol: statements parsed once, bound to values as portals, executed in parts.
//!
//! Named statements and portals live in the session, which shares them with PREPARE and EXECUTE, with FETCH and CLOSE;
//! the unnamed ones live here. A portal is its statement, its values and, once it runs, the stream of
//! its rows: `Execute` with a row limit takes that many and leaves the rest for the next `Execute`.
//! Portals end with their transaction, or when it returns to a savepoint from before they were bound.
//!
//! Everything up to Sync is one transaction: see `pipeline.rs`.

use crate::channel::Frame;
use crate::connection::{Connection, Ended};
use crate::failure::Failure;
use crate::pipeline::Held;
use crate::proxied::reports::Asked;
use crate::rows;
use core_domain::out_of_line;
use datum::SqlType;
use frontend::{Bind, Formats, Message, Target};
use sql::{
    Answer, Measurement, Outcome, Portal, Prepared, Run, SqlError, Start, TransactionStatus,
};
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;
use telemetry::{TraceParent, trace};

#[derive(Default)]
pub(crate) struct Extended {
    unnamed_statement: Option<Arc<Prepared>>,
    unnamed_portal: Option<Portal>,
    /// Messages of this protocol have come since the last ReadyForQuery.
    pub(crate) in_pipeline: bool,
    /// After an error: everything until Sync is read and thrown away.
    pub(crate) skipping: bool,
    /// Of the Execute that could not be answered at once.
    measurement: Option<Measurement>,
    /// Only while the session is in an implicit transaction.
    pub(crate) held: Option<Box<Held>>,
}

impl Extended {
    pub(crate) fn with_unnamed(unnamed_statement: Option<Arc<Prepared>>) -> Self {
        Self { unnamed_statement, ..Self::default() }
    }

    /// A simple query destroys the unnamed statement and the unnamed portal.
    pub(crate) fn forget_unnamed(&mut self) {
        self.unnamed_statement = None;
        self.unnamed_portal = None;
    }
}

impl Connection {
    /// Answers a message between Parse and Sync if nothing has to be waited for. `None`: it is
    /// another one, or there is something wrong with it.
    pub(crate) fn answer_at_once(&mut self, frame: &Frame) -> Option<Result<(), Failure>> {
        if self.extended.skipping
            || !matches!(frame.tag, b'B' | b'D' | b'E')
            || self.session.statements().has_dormant() && frame.tag != b'E'
        {
            return None;
        }
        let answered = match frontend::decode(frame.tag, &frame.body).ok()? {
            Message::Bind(bind) => match self.bind(&bind) {
                Err(_) if self.has_defined_types(&bind) => return None,
                bound => bound,
            },
            Message::Describe { target, name } => self.describe(target, name),
            Message::Execute { portal, rows_max: ..=0 } => self.execute_point(portal)?,
            _ => return None,
        };
        self.extended.in_pipeline = true;
        if answered.is_err() {
            self.session.fail();
            self.extended.skipping = true;
        }
        Some(answered)
    }

    pub(crate) fn forget_portals(&mut self) {
        self.extended.unnamed_portal = None;
        self.session.portals_mut().forget_bound();
    }

    fn put_portal(&mut self, name: &str, portal: Portal) {
        match name {
            "" => self.extended.unnamed_portal = Some(portal),
            name => self.session.portals_mut().put_back(name, portal),
        }
    }

    /// The shortest way of [`execute`](Self::execute). `None`: go that one.
    fn execute_point(&mut self, name: &str) -> Option<Result<(), Failure>> {
        if !name.is_empty() || !self.channel.sync_is_next() {
            return None;
        }
        let portal = self.extended.unnamed_portal.as_mut()?;
        let Run::Ready(values) = &portal.run else { return None };
        let measurement = self.session.start_statement(&portal.prepared, Start::With(values));
        let entered = measurement.span().map(|span| span.enter());
        let answer = self.session.try_execute(&portal.prepared, values);
        drop(entered);
        let Some(Answer { row, tag }) = answer else {
            self.extended.measurement = Some(measurement);
            return None;
        };
        portal.run = Run::Done;
        let ended = Ended::Complete(tag.into());
        self.session.finish_statement(&portal.prepared, measurement, Ok(ended.rows()));
        if let Some(row) = &row {
            let columns = portal.prepared.columns.as_deref().unwrap_or_default();
            let formats = Formats::from_bytes(&portal.formats);
            if let Err(error) = self.channel.out.data_row(row, columns, formats, &self.session) {
                return Some(Err(error.into()));
            }
        }
        self.end_statement(&ended);
        Some(Ok(()))
    }

    pub(crate) async fn extended_message(&mut self, message: Message<'_>) -> Result<(), Failure> {
        match message {
            Message::Parse { name, sql, types } => {
                let types: Vec<u32> = types.iter().collect();
                self.parse(name, sql, &types).await
            }
            Message::Bind(bind) => {
                self.session.revive_statement(bind.statement).await?;
                let mut bound = self.bind(&bind);
                // Another node may just have added the label that a parameter has.
                if bound.is_err()
                    && self.has_defined_types(&bind)
                    && self.session.refresh_catalog().await.is_ok()
                {
                    bound = self.bind(&bind);
                }
                bound.inspect_err(|_| self.session.fail())
            }
            Message::Describe { target, name } => {
                if target == Target::Statement {
                    self.session.revive_statement(name).await?;
                }
                self.describe(target, name).inspect_err(|_| self.session.fail())
            }
            Message::Execute { portal, rows_max } => self.execute(portal, rows_max).await,
            Message::Close { target, name } => {
                self.close(target, name);
                Ok(())
            }
            // The caller hands on the five above only.
            Message::Query(_)
            | Message::Flush
            | Message::Sync
            | Message::CopyData
            | Message::CopyDone
            | Message::CopyFail(_)
            | Message::FunctionCall { .. }
            | Message::Password
            | Message::Terminate => Ok(()),
        }
    }

    async fn parse(&mut self, name: &str, sql: &str, types: &[u32]) -> Result<(), Failure> {
        if name.is_empty() {
            self.extended.unnamed_statement = None;
        }
        let began = Instant::now();
        let prepared = self.session.prepare(sql, types).await?;
        self.session.planned(&prepared, TraceParent::of_sql(sql), began);
        if name.is_empty() {
            self.extended.unnamed_statement = Some(prepared);
        } else {
            self.session.store_prepared(name, prepared)?;
            self.report_state();
        }
        self.channel.out.parse_complete();
        Ok(())
    }

    pub(crate) fn statement(&self, name: &str) -> Result<Arc<Prepared>, SqlError> {
        if !name.is_empty() {
            return self.session.statements().get(name);
        }
        self.extended
            .unnamed_statement
            .clone()
            .ok_or_else(|| SqlError::new("26000", "unnamed prepared statement does not exist"))
    }

    fn has_defined_types(&self, bind: &Bind<'_>) -> bool {
        let is_defined = |ty: &SqlType| ty.element_type().as_ref().unwrap_or(ty).is_defined();
        self.statement(bind.statement)
            .is_ok_and(|prepared| prepared.param_types.iter().any(is_defined))
    }

    fn bind(&mut self, bind: &Bind<'_>) -> Result<(), Failure> {
        self.session.follow_system_settings();
        let prepared = self.statement(bind.statement)?;
        self.session.refuse_if_failed(&prepared)?;
        let types = self.session.current_types(&prepared.param_types);
        let values = rows::parameters(bind, &types, &self.session)?;
        if bind.result_formats.count() > 1 {
            let columns = self.session.columns_of(&prepared);
            check_result_formats(columns.map_or(0, |columns| columns.len()), bind.result_formats)?;
        }
        if !bind.portal.is_empty() {
            self.session.portals().check_new(bind.portal)?;
        }
        let formats = bind.result_formats.as_bytes().into();
        let portal = self.session.portals_mut().bind(prepared, formats, values);
        self.put_portal(bind.portal, portal);
        self.channel.out.bind_complete();
        Ok(())
    }

    fn describe(&mut self, target: Target, name: &str) -> Result<(), Failure> {
        match target {
            Target::Statement => {
                let prepared = self.statement(name)?;
                self.channel.out.parameter_description(&prepared.param_types);
                match prepared.columns.clone().or_else(|| self.session.columns_of(&prepared)) {
                    Some(columns) => self.channel.out.row_description(&columns, Formats::TEXT),
                    None => self.channel.out.no_data(),
                }
            }
            Target::Portal => {
                let portal = match name {
                    "" => self.extended.unnamed_portal.as_ref(),
                    name => self.session.portals().get(name),
                };
                let (columns, formats) = match portal {
                    Some(portal) => {
                        let columns = portal.prepared.columns.clone();
                        let columns = columns.or_else(|| self.session.columns_of(&portal.prepared));
                        (columns, Formats::from_bytes(&portal.formats))
                    }
                    None => {
                        let columns = self.session.portals().columns_of(name);
                        (Some(columns.ok_or_else(|| no_portal(name))?), Formats::TEXT)
                    }
                };
                match columns {
                    Some(columns) => self.channel.out.row_description(&columns, formats),
                    None => self.channel.out.no_data(),
                }
            }
        }
        Ok(())
    }

    fn close(&mut self, target: Target, name: &str) {
        match (target, name) {
            (Target::Statement, "") => self.extended.unnamed_statement = None,
            (Target::Statement, name) => {
                self.session.statements_mut().close(name);
                self.report_state();
            }
            (Target::Portal, "") => self.extended.unnamed_portal = None,
            (Target::Portal, name) => drop(self.session.portals_mut().close(name)),
        }
        self.channel.out.close_complete();
    }

    async fn execute(&mut self, name: &str, rows_max: i32) -> Result<(), Failure> {
        let portal = match name {
            "" => self.extended.unnamed_portal.take(),
            name => self.session.portals_mut().take(name),
        };
        let Some(portal) = portal else {
            self.session.fail();
            return Err(no_portal(name).into());
        };
        let rows_max = usize::try_from(rows_max).ok().filter(|max| *max > 0);
        let first = self.join_pipeline(name, &portal, rows_max);
        let ended = self.execute_portal(name, portal, rows_max).await;
        self.session.leave_pipeline_start();
        let ended = ended?;
        if let Some(first) = first.filter(|_| self.session.is_implicit()) {
            self.extended.held = Some(Box::new(Held { first, ended }));
            return Ok(());
        }
        self.end_execute(ended.as_ref());
        if ended_transaction(ended.as_ref()) {
            // The next statement is the first of a transaction again.
            self.end_pipeline().await?;
        }
        Ok(())
    }

    /// The last message of an Execute's answer. `None`: the row limit was reached.
    pub(crate) fn end_execute(&mut self, ended: Option<&Ended>) {
        match ended {
            Some(ended) => self.end_statement(ended),
            None => {
                self.report_statement_end();
                self.channel.out.portal_suspended();
            }
        }
    }

    /// Sends all of the answer but its last message, and keeps the portal if it lives on.
    pub(crate) async fn execute_portal(
        &mut self,
        name: &str,
        mut portal: Portal,
        rows_max: Option<usize>,
    ) -> Result<Option<Ended>, Failure> {
        self.limits.statement_begins(&self.session);
        let start = match &portal.run {
            Run::Ready(values) => Start::With(values),
            Run::Rows { .. } | Run::Done | Run::Failed => Start::After(portal.spent),
        };
        let resumed = matches!(start, Start::After(_));
        let measurement = self.extended.measurement.take();
        let measurement =
            measurement.unwrap_or_else(|| self.session.start_statement(&portal.prepared, start));
        let had_failed = self.session.status() == TransactionStatus::Failed;
        let ended = {
            // `within` would copy the future.
            let running = pin!(self.run_portal(name, &mut portal, rows_max, resumed));
            trace::within(measurement.span(), running).await
        };
        let rows = |ended: &Option<Ended>| {
            ended.as_ref().map_or(rows_max.unwrap_or(0) as u64, Ended::rows)
        };
        portal.spent = measurement.spent();
        self.finish_statement(&portal.prepared, measurement, ended.as_ref().map(rows));
        let ended = match ended {
            Ok(ended) => ended,
            Err(failure) => {
                self.send_notices();
                if self.session.status() == TransactionStatus::Failed {
                    // A portal that was only refused can go on after ROLLBACK TO.
                    if !had_failed {
                        portal.run = Run::Failed;
                    }
                    self.put_portal(name, portal);
                }
                return Err(failure);
            }
        };
        if self.session.status() == TransactionStatus::Idle && ended_transaction(ended.as_ref()) {
            self.forget_portals();
        } else if !self.session.portals().has_undone(&portal) {
            self.put_portal(name, portal);
        }
        self.extended.unnamed_portal.take_if(|portal| self.session.portals().has_undone(portal));
        Ok(ended)
    }

    /// Runs a portal, or goes on with it. `None`: its row limit was reached.
    async fn run_portal(
        &mut self,
        name: &str,
        portal: &mut Portal,
        rows_max: Option<usize>,
        resumed: bool,
    ) -> Result<Option<Ended>, Failure> {
        self.session.refuse_if_failed(&portal.prepared)?;
        let formats = Formats::from_bytes(&portal.formats);
        let (columns, mut rows) = match std::mem::replace(&mut portal.run, Run::Done) {
            Run::Ready(values) => {
                self.rehearse(|| {
                    Some(Asked::Execute { formats: portal.formats.clone(), rows_max })
                });
                let (session, prepared) = (&mut self.session, &portal.prepared);
                let core = prepared.reports_progress().then(|| session.core().clone());
                let executing = async {
                    match rows_max {
                        None => session.execute(prepared, values).await,
                        Some(rows) => session.execute_in_parts(prepared, values, rows).await,
                    }
                };
                match crate::sending::with_progress(&mut self.channel, core, executing).await? {
                    Outcome::Rows { columns, rows } => (columns, rows),
                    Outcome::Complete { tag } => return Ok(Some(Ended::Complete(tag.into()))),
                    Outcome::CopyIn(copy) => {
                        return out_of_line(|| self.copy_in(copy)).await.map(Some);
                    }
                    Outcome::CopyOut(copy) => {
                        return out_of_line(|| self.copy_out(copy)).await.map(Some);
                    }
                    Outcome::Empty => return Ok(Some(Ended::Empty)),
                }
            }
            Run::Rows { columns, rows } => {
                let rows = rows.into_inner();
                self.session.refuse_if_changed(name, &rows)?;
                (columns, rows)
            }
            Run::Done if portal.prepared.columns.is_some() => {
                return Ok(Some(Ended::Complete("SELECT 0".into())));
            }
            Run::Done | Run::Failed => {
                self.session.fail();
                let error = SqlError::new("55000", format!("portal \"{name}\" cannot be run"));
                return Err(error.into());
            }
        };
        let mut sent = 0;
        loop {
            let wanted = rows_max.unwrap_or(usize::MAX) - sent;
            if wanted == 0 {
                portal.run = Run::rows(columns, rows);
                return Ok(None);
            }
            let loan = self.channel.lend();
            self.session.refill(&mut rows, wanted).await?;
            drop(loan);
            match self.send_rows(&columns, &mut rows, formats, wanted).await? {
                0 => break,
                count => sent += count,
            }
        }
        let tag = rows.tag();
        // The tag of a later part counts that part.
        let partial = resumed && tag.starts_with("SELECT ");
        let tag = if partial { format!("SELECT {sent}") } else { tag };
        Ok(Some(Ended::Complete(tag.into())))
    }
}

/// COMMIT, ROLLBACK and their like end every portal, the one that ran them included.
fn ended_transaction(ended: Option<&Ended>) -> bool {
    match ended {
        Some(Ended::Complete(tag)) => tag == "COMMIT" || tag == "ROLLBACK",
        Some(Ended::Empty) | None => false,
    }
}

fn check_result_formats(columns: usize, formats: Formats<'_>) -> Result<(), SqlError> {
    if formats.count() != columns {
        return Err(SqlError::new(
            "08P01",
            format!(
                "bind message has {} result formats but query has {columns} columns",
                formats.count()
            ),
        ));
    }
    Ok(())
}

fn no_portal(name: &str) -> SqlError {
    SqlError::new("34000", format!("portal \"{name}\" does not exist"))
}
