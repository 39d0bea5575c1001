//! Messages of a client whose `client_encoding` is not UTF8.
//!
//! The texts that begin a message (SQL, and names of statements and portals) are converted before
//! the message is decoded. Parameters and rows are converted in `rows.rs`, COPY's data by the session.

use crate::channel::Frame;
use crate::connection::Connection;
use datum::Encoding;
use sql::SqlError;

impl Connection {
    /// Takes over the session's `client_encoding` for what is sent from now on, and returns it.
    #[inline]
    pub(crate) fn follow_encoding(&mut self) -> Encoding {
        self.channel.out.encoding = self.session.client_encoding();
        self.channel.out.encoding
    }
}

/// Converts the texts of `frame` to UTF-8. A malformed frame is left to the decoder.
pub(crate) fn convert_texts(frame: &mut Frame, encoding: Encoding) -> Result<(), SqlError> {
    let texts = match frame.tag {
        b'P' | b'B' => 2,
        // Describe and Close have an ASCII letter before the name.
        b'Q' | b'E' | b'D' | b'C' => 1,
        _ => return Ok(()),
    };
    let mut ends = frame.body.iter().enumerate().filter(|(_, byte)| **byte == 0);
    let Some((end, _)) = ends.nth(texts - 1) else { return Ok(()) };
    let (texts, rest) = frame.body.split_at(end);
    if !texts.is_ascii() {
        frame.body = [&encoding.decode(texts)?, rest].concat().into();
    }
    Ok(())
}
