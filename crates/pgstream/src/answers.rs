//! The answers to a simple query one by one, for a client that shows them as they come (manual, 54.2.2 and 54.2.6).

use crate::client::{data_row, unexpected};
use crate::reader::Reader;
use crate::{Client, Result, TextRow};
use bytes::{Bytes, BytesMut};
use postgres_protocol::message::frontend;

#[derive(Debug)]
pub enum Answer {
    Columns(Vec<Column>),
    Row(TextRow),
    /// The command tag.
    Complete(String),
    Error(Report),
    Notice(Report),
    Notification {
        pid: u32,
        channel: String,
        payload: String,
    },
    /// The server waits for [`Client::send_copy_data`] and [`Client::end_copy`].
    CopyIn,
    CopyOut,
    CopyData(Bytes),
    /// The last answer to a query.
    Ready(TransactionStatus),
}

#[derive(Debug)]
pub struct Column {
    pub name: String,
    pub type_oid: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    Idle,
    Open,
    Failed,
}

/// The fields of an error or a notice (manual, 54.8).
#[derive(Debug)]
pub struct Report(Bytes);

impl Report {
    pub fn field(&self, kind: u8) -> Option<String> {
        let value =
            self.0.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[kind]))?;
        Some(String::from_utf8_lossy(value).into_owned())
    }
}

impl Client {
    /// Call [`answer`](Self::answer) afterwards, until it is [`Answer::Ready`].
    ///
    /// # Errors
    /// 08006.
    pub async fn send_query(&mut self, sql: &str) -> Result<()> {
        self.send(|out| frontend::query(sql, out)).await
    }

    /// Cancel-safe.
    ///
    /// # Errors
    /// The connection is of no more use.
    pub async fn answer(&mut self) -> Result<Answer> {
        loop {
            match self.buffered_answer()? {
                Some(answer) => return Ok(answer),
                None => self.read_more().await?,
            }
        }
    }

    /// The next answer, if it has been read already.
    ///
    /// # Errors
    /// The connection is of no more use.
    pub fn buffered_answer(&mut self) -> Result<Option<Answer>> {
        while let Some((tag, body)) = self.take_message()? {
            if let Some(answer) = decode(tag, body)? {
                return Ok(Some(answer));
            }
        }
        Ok(None)
    }

    /// Reads while it writes, because the server may send a notice for each row. Take those with
    /// [`buffered_answer`](Self::buffered_answer).
    ///
    /// # Errors
    /// 08006.
    pub async fn send_copy_data(&mut self, data: &[u8]) -> Result<()> {
        let mut out = BytesMut::new();
        frontend::CopyData::new(data)?.write(&mut out);
        self.send_while_reading(&out).await
    }

    /// With a `failure`, the COPY fails.
    ///
    /// # Errors
    /// 08006.
    pub async fn end_copy(&mut self, failure: Option<&str>) -> Result<()> {
        let mut out = BytesMut::new();
        match failure {
            Some(reason) => frontend::copy_fail(reason, &mut out)?,
            None => frontend::copy_done(&mut out),
        }
        self.send_while_reading(&out).await
    }
}

/// `None` for a message that tells the client's user nothing.
fn decode(tag: u8, body: Bytes) -> Result<Option<Answer>> {
    let mut input = Reader(body);
    Ok(Some(match tag {
        b'T' => {
            Answer::Columns((0..input.u16()?).map(|_| column(&mut input)).collect::<Result<_>>()?)
        }
        b'D' => Answer::Row(data_row(input.0)?),
        b'C' => Answer::Complete(input.string()?),
        b'E' => Answer::Error(Report(input.0)),
        b'N' => Answer::Notice(Report(input.0)),
        b'A' => Answer::Notification {
            pid: input.u32()?,
            channel: input.string()?,
            payload: input.string()?,
        },
        b'G' => Answer::CopyIn,
        b'H' => Answer::CopyOut,
        b'd' => Answer::CopyData(input.0),
        b'Z' => Answer::Ready(match input.u8()? {
            b'T' => TransactionStatus::Open,
            b'E' => TransactionStatus::Failed,
            _ => TransactionStatus::Idle,
        }),
        b'S' | b'I' | b'c' => return Ok(None),
        _ => return Err(unexpected(tag)),
    }))
}

fn column(input: &mut Reader) -> Result<Column> {
    let name = input.string()?;
    // The table's OID and the column's number.
    input.take(6)?;
    let type_oid = input.u32()?;
    // The type's size and modifier, and the format.
    input.take(8)?;
    Ok(Column { name, type_oid })
}
