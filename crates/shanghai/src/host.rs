//! This process and its machine, as the node sees them.

use admin::logging::LogFilter;
use cluster::{Memory, Probe, Stalls};
use core_domain::Live;
use sql::{KeyUsage, Keys, SpillSpace};
use std::io;
use std::path::PathBuf;
use storage::Space;

pub struct Process {
    pub data_dir: PathBuf,
    pub log_filter: LogFilter,
    pub keys: Option<Keys>,
    pub requires_encryption: Live<bool>,
}

impl node::Host for Process {
    fn disk_space(&self) -> Option<Space> {
        storage::space_of(&self.data_dir)
    }

    fn prepare_spill_space(&self) -> Option<SpillSpace> {
        Some(crate::spill::prepare(&self.data_dir, self.keys.is_some()))
    }

    fn start_probes(
        &self,
        memory_free_min: Live<f64>,
        stalled_share_max: Live<f64>,
    ) -> io::Result<Vec<Box<dyn Probe>>> {
        let stalls = Stalls::watch(stalled_share_max)?;
        Ok(vec![Box::new(Memory { free_min: memory_free_min }), Box::new(stalls)])
    }

    fn set_log_filter(&self, filter: &str) -> Result<(), String> {
        self.log_filter.set(filter)
    }

    fn keys(&self) -> Option<Keys> {
        self.keys.clone()
    }

    fn require_encryption(&self, is_required: bool) {
        self.requires_encryption.set(is_required);
    }

    fn key_usage(&self) -> Vec<KeyUsage> {
        let keyring = self.keys.as_ref().map(Keys::current).unwrap_or_default();
        crate::encryption_keys::usage(&self.data_dir.join(crate::data_dir::ENGINE), &keyring)
    }

    fn kill_node(&self) {
        std::process::exit(1);
    }
}
