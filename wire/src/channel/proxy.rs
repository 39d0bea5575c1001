//! What a channel does for a proxy: it counts the client's bytes, takes instructions out, and sends reports ahead of waiting output.

use super::{Channel, ReadFailure};
use crate::proxied::permits::Desk;
use crate::proxy_protocol::{self, Answer, INSTRUCTION_TAG, Instruction, Report, Status, messages};
use bytes::Buf;
use frontend::SMALL_BYTES_MAX;
use sql::{Announcement, TransactionStatus};
use std::io;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;

/// A proxy sends far less than this before a permit.
const LOOK_AHEAD_BYTES_MAX: usize = 8 << 20;

pub(crate) struct ProxyLine {
    pub desk: Arc<Desk>,
    /// After the last message that was taken.
    pub position: u64,
    /// What the last ReadyForQuery has answered.
    pub answered: u64,
    /// The message that is being handled is answered with ReadyForQuery.
    pub ends_request: bool,
    pub has_expected_permit: bool,
    announcements: u64,
    /// Reports that overtake the output, and how much of them has left. None leaves within another message.
    ahead: Vec<u8>,
    ahead_sent: usize,
}

impl Channel {
    pub(crate) fn serve_proxy(&mut self, desk: Arc<Desk>, position: u64) {
        self.proxy = Some(Box::new(ProxyLine {
            desk,
            position,
            answered: position,
            ends_request: false,
            has_expected_permit: false,
            announcements: 0,
            ahead: Vec::new(),
            ahead_sent: 0,
        }));
    }

    /// Returns false if the input begins with an instruction that is not complete yet.
    pub(super) fn take_instructions(&mut self) -> Result<bool, ReadFailure> {
        let Some(proxy) = &mut self.proxy else { return Ok(true) };
        while self.input.starts_with(&[INSTRUCTION_TAG]) {
            let size = frontend::frame_bytes(&self.input, SMALL_BYTES_MAX)?;
            let Some(message) = size.and_then(|size| self.input.get(..size)) else {
                return Ok(false);
            };
            match proxy_protocol::decode(&message[5..]) {
                Ok(Instruction::PermitExpected) => proxy.has_expected_permit = true,
                Ok(Instruction::Probe) => Report::Consumed(proxy.position).write(&mut proxy.ahead),
                // `await_permit` has seen it.
                Ok(Instruction::Permit(_)) => {}
                Ok(Instruction::Ping { .. }) | Err(_) => return Err(garbage()),
            }
            self.input.advance(message.len());
        }
        Ok(true)
    }

    /// It leaves with the next flush, or before the next read.
    pub(crate) fn report_ahead(&mut self, report: &Report) {
        if let Some(proxy) = &mut self.proxy {
            report.write(&mut proxy.ahead);
        }
    }

    /// Completes a flush that has begun. Cancel-safe.
    pub(crate) async fn finish_flush(&mut self) -> io::Result<()> {
        if self.sent > 0 { self.flush().await } else { Ok(()) }
    }

    pub(super) fn has_reports_ahead(&self) -> bool {
        self.proxy.as_ref().is_some_and(|proxy| !proxy.ahead.is_empty())
    }

    /// Does nothing while a part of the output has left. Cancel-safe.
    pub(super) async fn flush_ahead(&mut self) -> io::Result<()> {
        let Some(proxy) = self.proxy.as_mut().filter(|_| self.sent == 0) else { return Ok(()) };
        while let left @ [_, ..] = &proxy.ahead[proxy.ahead_sent..] {
            match self.stream.write(left).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => proxy.ahead_sent += count,
            }
        }
        self.stream.flush().await?;
        (proxy.ahead, proxy.ahead_sent) = (Vec::new(), 0);
        Ok(())
    }

    /// Returns the number of the permit to wait for. No part of the output may have left.
    pub(crate) fn announce(&mut self, announcement: Announcement) -> Option<u64> {
        let (Announcement { point, is_repeatable, reply }, proxy) =
            (announcement, self.proxy.as_mut()?);
        let answer = reply.map(|reply| {
            let mut out = self.out.blank();
            out.bytes.extend_from_slice(self.out.bytes());
            Report::Changes(reply.changes).write(&mut out.bytes);
            Report::Status(Status::default()).write(&mut out.bytes);
            out.bytes.extend(reply.messages);
            if proxy.ends_request {
                Report::Ready(proxy.position).write(&mut out.bytes);
                out.ready_for_query(TransactionStatus::Idle);
            }
            Answer { position: proxy.position, messages: out.bytes.into() }
        });
        proxy.announcements += 1;
        let number = proxy.announcements;
        Report::Commit { number, point, is_repeatable, answer }.write(&mut proxy.ahead);
        Some(number)
    }

    /// The permit may arrive behind messages of a client that does not wait for its answers. Cancel-safe.
    pub(crate) async fn await_permit(&mut self, number: u64) -> Result<(), ReadFailure> {
        let mut permit = Vec::new();
        Instruction::Permit(number).write(&mut permit);
        while !messages(&self.input).any(|message| message == permit) {
            if self.input.len() > LOOK_AHEAD_BYTES_MAX {
                return Err(garbage());
            }
            self.fill().await?;
        }
        Ok(())
    }
}

fn garbage() -> ReadFailure {
    ReadFailure::Garbage(proxy_protocol::unexpected().message.clone())
}
