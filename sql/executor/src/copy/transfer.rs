//! A COPY under way, as the wire protocol drives it.

use crate::stream::RowStream;
use sql_error::SqlResult;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyFormat {
    Text,
    Csv,
    Binary,
}

impl CopyFormat {
    /// The format code of CopyInResponse and CopyOutResponse, for the whole and for each column.
    pub fn is_binary(self) -> bool {
        self == CopyFormat::Binary
    }
}

/// A COPY FROM STDIN under way.
pub struct CopyIn {
    pub format: CopyFormat,
    pub columns: usize,
    pub state: super::CopyInState,
}

/// A COPY TO STDOUT under way.
pub struct CopyOut {
    pub format: CopyFormat,
    pub columns: usize,
    pub rows: RowStream,
    pub encoder: super::Encoder,
    pub copied: u64,
    pub stage: CopyOutStage,
}

/// Payloads of CopyData, one for each row: clients count on that.
#[derive(Default)]
pub struct CopyChunk {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl CopyChunk {
    /// A message of this size is not worth copying.
    const LONG_BYTES: usize = 1 << 20;

    /// If the last message is long, takes it out of [`messages`](Self::messages) and returns where it starts in the bytes.
    pub fn take_long_end(&mut self) -> Option<usize> {
        let start = self.ends.iter().rev().nth(1).copied().unwrap_or(0);
        self.ends.pop_if(|end| *end - start >= Self::LONG_BYTES).map(|_| start)
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    pub fn messages(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(&0).chain(&self.ends);
        starts.zip(&self.ends).map(|(start, end)| &self.bytes[*start..*end])
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyOutStage {
    Header,
    Rows,
    Done,
}

impl CopyOut {
    /// Rows encoded into one chunk at most.
    const ROWS_PER_CHUNK: usize = 500;

    /// What comes next; `None` at the end.
    ///
    /// # Errors
    /// As [`RowStream::next`].
    pub async fn next(&mut self) -> SqlResult<Option<CopyChunk>> {
        let mut chunk = CopyChunk::default();
        while chunk.ends.is_empty() && self.stage != CopyOutStage::Done {
            match self.stage {
                CopyOutStage::Header => {
                    self.encoder.header(&mut chunk.bytes)?;
                    // The one of the binary format is in the same message as the first row.
                    if !self.format.is_binary() && !chunk.bytes.is_empty() {
                        chunk.ends.push(chunk.bytes.len());
                    }
                    self.stage = CopyOutStage::Rows;
                }
                CopyOutStage::Rows => match self.rows.next(Self::ROWS_PER_CHUNK).await? {
                    Some(rows) => {
                        for row in &rows {
                            self.encoder.row(row, &mut chunk.bytes)?;
                            chunk.ends.push(chunk.bytes.len());
                        }
                        self.copied += rows.len() as u64;
                    }
                    None => {
                        self.encoder.trailer(&mut chunk.bytes);
                        if !chunk.bytes.is_empty() {
                            chunk.ends.push(chunk.bytes.len());
                        }
                        self.stage = CopyOutStage::Done;
                    }
                },
                CopyOutStage::Done => {}
            }
        }
        Ok((!chunk.ends.is_empty()).then_some(chunk))
    }

    pub fn tag(&self) -> String {
        format!("COPY {}", self.copied)
    }
}
