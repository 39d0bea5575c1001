//! This node's reserves of sequence values, as one opaque record on its disk.

use core_domain::blocking::spawn_blocking;
use core_domain::kv::RESERVES_KEY;
use core_domain::{KvError, KvResult, Value};
use std::sync::Arc;
use storage::{Cf, Engine, WriteBatch};

pub struct ReserveRecord {
    engine: Arc<dyn Engine>,
    /// Held until a write has ended, even if its caller was cancelled. Otherwise an old record could overwrite a newer one.
    writing: Arc<tokio::sync::Mutex<()>>,
}

impl ReserveRecord {
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        Self { engine, writing: Arc::default() }
    }

    /// # Errors
    /// Of the disk.
    pub fn load(&self) -> KvResult<Option<Value>> {
        Ok(self.engine.get(Cf::Local, RESERVES_KEY)?)
    }

    /// Durable when it returns.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn save(&self, record: Vec<u8>) -> KvResult<()> {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Local, RESERVES_KEY, record);
        let turn = self.writing.clone().lock_owned().await;
        let engine = self.engine.clone();
        let written = spawn_blocking(move || {
            let _turn = turn;
            engine.write(batch, true)
        });
        Ok(written.await.map_err(|error| KvError::Internal(error.to_string()))??)
    }
}
