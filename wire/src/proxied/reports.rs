//! Keeps the proxy able to move a session. Every method does nothing on a connection without a proxy.

use crate::connection::{Connection, Ended};
use crate::drain::Stage;
use crate::failure::Failure;
use crate::outgoing::Outgoing;
use crate::proxy_protocol::{Report, Start, Status};
use bytes::Bytes;
use frontend::Formats;
use sql::{Mobility, Notification, Outcome, ProxiedLogin, Session, TransactionStatus};
use sql_error::sqlstate;
use std::time::Duration;

/// A small part of a ticket's lifetime.
pub(crate) const TICKET_RENEWAL: Duration = Duration::from_secs(300);
/// A commit with a longer reply cannot be answered from another node.
const REPLY_BYTES_MAX: usize = 1 << 20;

/// What a connection knows of its proxy.
pub(crate) struct Escort {
    pub login: ProxiedLogin,
    /// `None` after a login, which ReadyForQuery answers.
    pub start: Option<Start>,
    reported: Option<Status>,
}

impl Escort {
    pub fn new(login: ProxiedLogin, start: Option<Start>) -> Box<Self> {
        Box::new(Self { login, start, reported: None })
    }
}

/// The message that a statement answers.
pub(crate) enum Asked {
    Query,
    Execute { formats: Box<[u8]>, rows_max: Option<usize> },
    FunctionCall { formats: Box<[u8]> },
}

impl Connection {
    fn report(&mut self, report: &Report) {
        report.write(&mut self.channel.out.bytes);
    }

    /// Before a message of the client is handled.
    #[inline]
    pub(crate) fn note_message(&mut self, tag: u8) {
        let Some(proxy) = &mut self.channel.proxy else { return };
        proxy.ends_request = matches!(tag, b'Q' | b'S' | b'F');
        if std::mem::take(&mut proxy.has_expected_permit) {
            self.session.reporter().permit_expected_commit(true);
        }
    }

    /// Before the last message of a statement, successful or not.
    #[inline]
    pub(crate) fn report_statement_end(&mut self) {
        if self.escort.is_some() {
            self.session.reporter().permit_expected_commit(false);
            self.report_state();
        }
    }

    /// Before a message from which the client could learn of a change.
    pub(crate) fn report_state(&mut self) {
        let Some(escort) = &mut self.escort else { return };
        let is_in_block = self.session.status() != TransactionStatus::Idle;
        let status = Status { mobility: self.session.mobility(), is_in_block };
        if escort.reported.replace(status) != Some(status) {
            self.report(&Report::Status(status));
        }
        if let Some(piece) = self.session.reporter().take_volatile() {
            self.report(&Report::Volatile(piece));
        }
        let changes = self.session.reporter().take_changes();
        if !changes.is_empty() {
            self.report(&Report::Changes(changes));
        }
    }

    /// Right before ReadyForQuery.
    #[inline]
    pub(crate) fn report_ready(&mut self) {
        let Some(proxy) = &mut self.channel.proxy else { return };
        proxy.answered = proxy.position;
        let (position, expected) = (proxy.position, self.session.reporter().end_request());
        self.report_state();
        if let Some(point) = expected {
            self.report(&Report::Expected(point));
        }
        self.report(&Report::Ready(position));
    }

    pub(crate) fn report_ticket(&mut self) {
        if let Some(ticket) = self.escort.as_ref().and_then(|own| self.session.ticket(&own.login)) {
            // The output may be waiting for its commit.
            self.channel.report_ahead(&Report::Ticket(ticket));
        }
    }

    pub(crate) fn report_notification(&mut self, notification: &Notification) {
        let mut out = self.channel.out.blank();
        out.notification(notification);
        self.report(&Report::Notification { message: out.bytes.into(), next: notification.next });
    }

    #[inline]
    pub(crate) fn report_queue_place(&mut self) {
        if let Some(place) = self.escort.as_ref().and_then(|_| self.session.take_queue_place()) {
            self.report(&Report::Notification { message: Bytes::new(), next: Some(place) });
        }
    }

    /// Whether a draining node can end the connection between two transactions without the client noticing.
    pub(crate) fn can_move(&self) -> bool {
        self.escort.is_some() && self.session.mobility() == Mobility::Free
    }

    /// The conversation has ended, with `failure` unless the client has ended it.
    pub(crate) fn report_end(&mut self, failure: Option<&Failure>) {
        if self.escort.is_none() {
            return;
        }
        let core = self.session.core();
        let stage = if core.is_terminated() { Stage::Terminate } else { Stage::AwaitPools };
        let is_leaving = core.has_successor() || self.drain.has_reached(stage);
        match failure {
            Some(Failure::Statement(error))
                if is_leaving && error.sqlstate == sqlstate::ADMIN_SHUTDOWN =>
            {
                match self.channel.proxy.as_ref().is_some_and(|own| own.answered < own.position) {
                    // It overtakes the rows of the interrupted request, which a replay may not repeat.
                    true => self.channel.report_ahead(&Report::Leaving),
                    false => self.report(&Report::Leaving),
                }
            }
            // The proxy has left while a commit was waiting for its permit.
            Some(Failure::Statement(error))
                if !core.is_terminated() && error.sqlstate == sqlstate::ADMIN_SHUTDOWN => {}
            Some(Failure::Gone(_)) if is_leaving || !core.is_terminated() => {}
            Some(_) | None => self.session.revoke_tickets(),
        }
    }

    /// Before a statement is executed. `None` if its commit would not end the answer to the client's message.
    #[inline]
    pub(crate) fn rehearse(&mut self, asked: impl FnOnce() -> Option<Asked>) {
        if self.escort.is_some() {
            let encode = |asked: Asked| -> sql::Rehearsal {
                Box::new(move |session, outcome| encode_outcome(&asked, outcome, session))
            };
            self.session.reporter().rehearse_with(asked().map(encode));
        }
    }

    /// Before an implicit transaction commits. The client is still owed the end of a statement if `owed` is set, where `None` is a
    /// row limit.
    pub(crate) fn rehearse_end(&mut self, owed: Option<Option<&Ended>>) {
        if self.escort.is_some() {
            let mut out = self.channel.out.blank();
            match owed {
                Some(Some(Ended::Complete(tag))) => out.command_complete(tag),
                Some(Some(Ended::Empty)) => out.empty_query(),
                Some(None) => out.portal_suspended(),
                None => {}
            }
            self.session.reporter().expect_reply(out.bytes);
        }
    }
}

fn encode_outcome(asked: &Asked, outcome: &Outcome, session: &Session) -> Option<Vec<u8>> {
    let mut out = Outgoing { encoding: session.client_encoding(), ..Outgoing::default() };
    let (columns, (rows, tag)) = match outcome {
        Outcome::Complete { tag } => {
            out.command_complete(tag);
            return Some(out.bytes);
        }
        Outcome::Rows { columns, rows } => (columns, rows.preview()?),
        Outcome::CopyIn(_) | Outcome::CopyOut(_) | Outcome::Empty => return None,
    };
    let (formats, rows_max) = match asked {
        Asked::Query => {
            out.row_description(columns, Formats::TEXT);
            (Formats::TEXT, usize::MAX)
        }
        Asked::Execute { formats, rows_max } => {
            (Formats::from_bytes(formats), rows_max.unwrap_or(usize::MAX))
        }
        Asked::FunctionCall { formats } => {
            out.function_result(rows.last()?, columns, Formats::from_bytes(formats), session)
                .ok()?;
            return Some(out.bytes).filter(|bytes| bytes.len() <= REPLY_BYTES_MAX);
        }
    };
    for row in rows.iter().take(rows_max) {
        out.data_row(row, columns, formats, session).ok()?;
        if out.bytes.len() > REPLY_BYTES_MAX {
            return None;
        }
    }
    if rows.len() >= rows_max {
        out.portal_suspended()
    } else {
        out.command_complete(&tag)
    }
    Some(out.bytes)
}
