//! The node's spill files behind DataFusion's traits, so that its operators obey their limit and their encryption.

use bytes::Bytes;
use datafusion_common::{DataFusionError, Result};
use datafusion_execution::disk_manager::DiskManagerMode;
use datafusion_execution::{SpillFile, SpillWriter, TempFileFactory};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use sql_base::spill::{CreateError, SeekableSpill, is_available};
use std::io::{self, Write};
use std::sync::Arc;
use tokio::fs::File;
use tokio::io::AsyncReadExt;

const READ_BYTES: usize = 128 << 10;

/// How DataFusion's operators get their files.
pub fn disk_mode() -> DiskManagerMode {
    if is_available() {
        DiskManagerMode::Custom(Arc::new(Factory))
    } else {
        DiskManagerMode::Disabled
    }
}

pub fn create(purpose: &str) -> Result<SeekableSpill> {
    SeekableSpill::create(purpose).map_err(|error| match error {
        CreateError::Unavailable(text) => DataFusionError::ResourcesExhausted(text),
        CreateError::Io(error) => DataFusionError::IoError(error),
    })
}

struct Factory;

impl TempFileFactory for Factory {
    fn create_temp_file(&self, purpose: &str) -> Result<Arc<dyn SpillFile>> {
        Ok(Arc::new(Handle(Arc::new(create(purpose)?))))
    }
}

#[derive(Clone)]
struct Handle(Arc<SeekableSpill>);

impl SpillFile for Handle {
    fn size(&self) -> Option<u64> {
        Some(self.0.size())
    }

    fn read_stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let reader = Reader { spill: self.0.clone(), file: None, offset: 0 };
        Ok(stream::try_unfold(reader, Reader::next_chunk).boxed())
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(self.clone()))
    }
}

impl Write for Handle {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.as_ref().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.as_ref().flush()
    }
}

impl SpillWriter for Handle {
    fn finish(&mut self) -> Result<()> {
        Ok(())
    }
}

struct Reader {
    spill: Arc<SeekableSpill>,
    /// The first read opens it.
    file: Option<File>,
    offset: u64,
}

impl Reader {
    async fn next_chunk(mut self) -> Result<Option<(Bytes, Self)>> {
        let file = match &mut self.file {
            Some(file) => file,
            empty => empty.insert(File::open(self.spill.path()).await?),
        };
        let mut chunk = Vec::with_capacity(READ_BYTES);
        if file.read_buf(&mut chunk).await? == 0 {
            return Ok(None);
        }
        self.spill.decrypt(&mut chunk, self.offset);
        self.offset += chunk.len() as u64;
        Ok(Some((chunk.into(), self)))
    }
}
