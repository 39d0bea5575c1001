//! Asks the proxy for a permit in the middle of a statement.
//!
//! The statement may be blocking its connection's task, so the connection cannot ask on its behalf. It *lends* its channel to the
//! session instead, around each call that may commit or run a function.

use crate::channel::{Channel, Stream};
use async_trait::async_trait;
use parking_lot::Mutex;
use sql::{Announcement, Permits};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

/// Holds a channel while it is lent.
#[derive(Default)]
pub(crate) struct Desk(Mutex<Option<Channel>>);

/// Gives the channel back when it is dropped. Without a proxy, the channel stays where it is.
pub(crate) struct Loan<'a> {
    channel: &'a mut Channel,
    desk: Option<Arc<Desk>>,
}

impl Channel {
    #[inline]
    pub(crate) fn lend(&mut self) -> Loan<'_> {
        let desk = self.proxy.as_ref().map(|proxy| proxy.desk.clone());
        if let Some(desk) = &desk {
            *desk.0.lock() = Some(std::mem::replace(self, Channel::new(Stream::Lent)));
        }
        Loan { channel: self, desk }
    }
}

impl Loan<'_> {
    pub fn with<T>(&mut self, act: impl FnOnce(&mut Channel) -> T) -> T {
        match self.desk.as_ref().map(|desk| desk.0.lock()).as_deref_mut() {
            Some(Some(lent)) => act(lent),
            Some(None) | None => act(self.channel),
        }
    }

    pub async fn flush(&mut self) -> io::Result<()> {
        poll_fn(|context| self.with(|channel| pin!(channel.flush()).poll(context))).await
    }
}

impl Drop for Loan<'_> {
    #[inline]
    fn drop(&mut self) {
        if let Some(lent) = self.desk.as_ref().and_then(|desk| desk.0.lock().take()) {
            *self.channel = lent;
        }
    }
}

#[async_trait]
impl Permits for Desk {
    async fn ask(&self, announcement: Announcement) -> bool {
        let (mut announcement, mut number) = (Some(announcement), 0);
        // The lock is not held between two polls, and the channel's futures can be dropped at any point.
        poll_fn(|context| {
            let mut lent = self.0.lock();
            let Some(channel) = lent.as_mut() else { return Poll::Ready(false) };
            let asking = async {
                if announcement.is_some() {
                    channel.finish_flush().await.ok()?;
                    number = channel.announce(announcement.take()?)?;
                }
                channel.await_permit(number).await.ok()
            };
            pin!(asking).poll(context).map(|permit| permit.is_some())
        })
        .await
    }
}
