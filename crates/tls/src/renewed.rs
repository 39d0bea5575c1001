//! A configuration that is replaced while it is in use. Connections that are open keep the one that they began with.

use crate::Result;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const RENEWAL_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

type Make<T> = Box<dyn Fn(SystemTime) -> Result<T> + Send + Sync>;

pub(crate) struct Renewed<T> {
    make: Make<T>,
    /// Whether it holds certificates that the node issues. Files are read again only on request.
    is_issued: bool,
    current: Mutex<(SystemTime, Arc<T>)>,
}

impl<T> Renewed<T> {
    pub fn new(
        is_issued: bool,
        make: impl Fn(SystemTime) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Self> {
        let now = SystemTime::now();
        Ok(Self {
            current: Mutex::new((now, Arc::new(make(now)?))),
            make: Box::new(make),
            is_issued,
        })
    }

    /// Issued certificates are replaced once they are a day old, or if the clock has gone back.
    pub fn at(&self, now: SystemTime) -> Arc<T> {
        let made = self.current.lock().0;
        let age = now.duration_since(made).unwrap_or_else(|earlier| earlier.duration());
        if self.is_issued
            && age >= RENEWAL_INTERVAL
            && let Err(error) = self.renew(now)
        {
            tracing::error!(%error, "failed to renew a certificate");
        }
        self.current.lock().1.clone()
    }

    /// After an error the old one stays.
    pub fn renew(&self, now: SystemTime) -> Result<()> {
        let made = Arc::new((self.make)(now)?);
        *self.current.lock() = (now, made);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn issued_certificates_follow_the_clock_and_files_do_not() {
        let (issued, read) = (Renewed::new(true, Ok).unwrap(), Renewed::new(false, Ok).unwrap());
        let first = *issued.at(SystemTime::now());
        assert_eq!(*issued.at(first + RENEWAL_INTERVAL / 2), first);
        for now in [first + RENEWAL_INTERVAL, first - 40 * RENEWAL_INTERVAL] {
            assert_eq!(*issued.at(now), now);
            assert_ne!(*read.at(now), now);
        }
    }
}
