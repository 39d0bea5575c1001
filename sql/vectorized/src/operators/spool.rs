//! Batches that wait for their reader: in memory up to a limit, and in a temporary file beyond it.

use super::stage::{Batches, batch_of};
use super::widths::batch_bytes;
use arrow::array::{ArrayRef, AsArray};
use arrow::buffer::Buffer;
use arrow::compute::concat_batches;
use arrow::ipc::reader::StreamDecoder;
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use datafusion_common::{Result, internal_datafusion_err};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use sql_base::memory::Kept;
use sql_base::spill::SeekableSpill;
use std::collections::VecDeque;
use std::io::Write;
use std::ops::Range;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Spool {
    pages: VecDeque<Page>,
    bytes_max: usize,
    kept: Kept,
    file: Option<Arc<PageFile>>,
}

enum Page {
    Held(RecordBatch),
    Spilled(Arc<PageFile>, Range<u64>),
}

/// Batches, one after the other in Arrow's IPC format. It can be read while it grows.
pub(super) struct PageFile {
    /// A writer holds the lock.
    length: Mutex<u64>,
    spill: SeekableSpill,
}

/// Small batches that are collected into one.
#[derive(Default)]
pub(super) struct Pending {
    batches: Vec<RecordBatch>,
    pub bytes: usize,
}

impl Spool {
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    /// One that keeps nothing in memory, in a file that others share.
    pub fn in_file(file: &Arc<PageFile>) -> Self {
        Self { file: Some(file.clone()), ..Self::default() }
    }

    /// Whether the next batch is likely to go to the file.
    pub fn is_full(&self) -> bool {
        self.kept.counted() >= self.bytes_max
    }

    pub fn push(&mut self, batch: RecordBatch) -> Result<()> {
        if !self.is_full() && self.kept.resize(self.kept.counted() + batch_bytes(&batch)).is_ok() {
            self.pages.push_back(Page::Held(batch));
            return Ok(());
        }
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(PageFile::new()?),
        };
        self.pages.push_back(Page::Spilled(file.clone(), file.append(&batch)?));
        Ok(())
    }

    pub fn pop(&mut self) -> Result<Option<RecordBatch>> {
        let Some(page) = self.pages.pop_front() else { return Ok(None) };
        if let Page::Held(batch) = &page {
            // Shrinking cannot fail.
            drop(self.kept.resize(self.kept.counted() - batch_bytes(batch)));
        }
        if self.pages.is_empty() {
            self.file = None;
        }
        page.read().map(Some)
    }

    /// Gives up each batch as it is read.
    pub fn into_batches(mut self) -> Batches {
        stream::iter(std::iter::from_fn(move || self.pop().transpose())).boxed()
    }

    /// For one of several readers.
    pub fn batches(self: Arc<Self>) -> Batches {
        stream::iter((0..self.pages.len()).map(move |at| self.pages[at].read())).boxed()
    }
}

impl Page {
    fn read(&self) -> Result<RecordBatch> {
        match self {
            Self::Held(batch) => Ok(batch.clone()),
            Self::Spilled(file, place) => {
                let mut bytes = vec![0; (place.end - place.start) as usize];
                file.spill.read_exact_at(&mut bytes, place.start)?;
                decode(bytes.into())
            }
        }
    }
}

impl PageFile {
    pub fn new() -> Result<Arc<Self>> {
        let spill = crate::spill::create("spilling rows")?;
        Ok(Arc::new(Self { length: Mutex::new(0), spill }))
    }

    fn append(&self, batch: &RecordBatch) -> Result<Range<u64>> {
        let bytes = encode(batch)?;
        let length = &mut *self.length.lock();
        (&self.spill).write_all(&bytes)?;
        let start = std::mem::replace(length, *length + bytes.len() as u64);
        Ok(start..*length)
    }
}

impl Pending {
    pub fn push(&mut self, batch: RecordBatch) {
        self.bytes += batch_bytes(&batch);
        self.batches.push(batch);
    }

    pub fn take(&mut self) -> Result<Option<RecordBatch>> {
        let Self { batches, .. } = std::mem::take(self);
        let Some(first) = batches.first() else { return Ok(None) };
        let all = concat_batches(&first.schema(), &batches)?;
        // A column of views shares the buffers of the batches that its rows were picked from.
        let compact = |column: &ArrayRef| match column.as_binary_view_opt() {
            Some(views) if !views.data_buffers().is_empty() => Arc::new(views.gc()) as ArrayRef,
            _ => column.clone(),
        };
        batch_of(&all.schema(), all.columns().iter().map(compact).collect(), all.num_rows())
            .map(Some)
    }
}

pub(super) fn encode(batch: &RecordBatch) -> Result<Vec<u8>> {
    let bytes = Vec::with_capacity(batch_bytes(batch) + 1024);
    let mut writer = StreamWriter::try_new(bytes, &batch.schema())?;
    writer.write(batch)?;
    Ok(writer.into_inner()?)
}

/// The columns share `bytes`.
pub(super) fn decode(bytes: Bytes) -> Result<RecordBatch> {
    let first = StreamDecoder::new().decode(&mut Buffer::from(bytes))?;
    first.ok_or_else(|| internal_datafusion_err!("a page of rows is empty"))
}
