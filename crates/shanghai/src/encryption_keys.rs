//! A node's encryption keys: checks them against the data directory, reloads them on SIGHUP, and drives the rotation.

use anyhow::{Result, bail};
use clap::Args;
use core_domain::services::{Blocker, Service, Tracker};
use encryption::{KeyId, KeySource, Keyring, Keys};
use sql::KeyUsage;
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use storage::{CachedEngine, FileKey, RocksEngine, first_undecryptable};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::spawn_blocking;

/// After each file, a rotation pauses for this many times as long as the file took.
const PAUSE_FACTOR: u32 = 2;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);

type Store = Arc<CachedEngine<RocksEngine>>;

/// For the commands that need keys and start no node.
#[derive(Args)]
pub struct KeyOptions {
    /// File with the encryption keys
    #[arg(long, env = "SHANGHAI_ENCRYPTION_KEY_FILE", value_name = "FILE")]
    encryption_key_file: Option<PathBuf>,
    /// Shell command that prints the encryption keys
    #[arg(
        long,
        env = "SHANGHAI_ENCRYPTION_KEY_COMMAND",
        hide_env_values = true,
        value_name = "COMMAND"
    )]
    encryption_key_command: Option<String>,
}

impl KeyOptions {
    /// # Errors
    /// The keys cannot be loaded.
    pub fn load(&self) -> Result<Keyring> {
        let source =
            source_of(self.encryption_key_file.clone(), self.encryption_key_command.clone())?;
        Ok(source.map(|source| source.load()).transpose()?.unwrap_or_default())
    }
}

/// # Errors
/// Both are given.
pub fn source_of(file: Option<PathBuf>, command: Option<String>) -> Result<Option<KeySource>> {
    if file.is_some() && command.is_some() {
        bail!("give either --encryption-key-file or --encryption-key-command");
    }
    Ok(file.map(KeySource::File).or(command.map(KeySource::Command)))
}

/// Warns of a file that every user can read. Access for a group, as to a Kubernetes secret, is taken to be intended.
///
/// # Errors
/// The keys cannot be loaded.
pub fn load(source: &KeySource) -> Result<Keyring> {
    if let KeySource::File(path) = source
        && path.metadata().is_ok_and(|file| file.permissions().mode() & 0o004 != 0)
    {
        tracing::warn!(file = %path.display(), "every user of this machine can read the encryption key file: chmod o-r it");
    }
    Ok(source.load()?)
}

/// The keys to open the engine with. Opening writes data, and only the open engine tells whether that may be in clear. So an
/// encrypted directory keeps a key for now.
pub fn for_opening(keyring: &Keyring, engine_dir: &Path) -> Keys {
    let key = match keyring.active() {
        KeyId::Plain => {
            let mut used = storage::readable_file_keys(engine_dir).into_iter().map(|file| file.key);
            used.find(|key| *key != KeyId::Plain).unwrap_or_default()
        }
        active @ KeyId::Key(_) => active,
    };
    Keys::new(keyring.with_active(key))
}

/// `format` is that of the directory.
///
/// # Errors
/// A file needs another key; or encryption would be turned on while the previous release must be able to open the directory.
pub fn check(files: &[FileKey], keyring: &Keyring, format: Option<u32>) -> Result<()> {
    if let Some(FileKey { name, key, .. }) = first_undecryptable(files, keyring) {
        let given = match Vec::from_iter(
            keyring.ids().filter(|id| *id != KeyId::Plain).map(|id| id.to_string()),
        ) {
            none if none.is_empty() => "no key was given (see --encryption-key-file)".to_owned(),
            ids => format!("the given keys are {}", ids.join(", ")),
        };
        bail!("{name} is encrypted with key {key}, and {given}. Nothing was changed");
    }
    let is_plain = files.iter().any(|file| file.bytes > 0)
        && files.iter().all(|file| file.key == KeyId::Plain);
    // The first format with encrypted files.
    let needed = 8;
    if is_plain && keyring.active() != KeyId::Plain && format < Some(needed) {
        bail!(
            "encryption needs cluster version {needed}: finish the upgrade without a key first, or empty the directory if the node has never joined a cluster. Nothing was changed"
        );
    }
    Ok(())
}

/// One row for each key that is loaded or needed.
pub fn usage(engine_dir: &Path, keyring: &Keyring) -> Vec<KeyUsage> {
    let unused = |key: KeyId| KeyUsage::of(key, key == keyring.active());
    let mut by_key = BTreeMap::from_iter(keyring.ids().map(|key| (key, unused(key))));
    let files = match storage::file_keys(engine_dir) {
        Ok(files) => files,
        Err(error) => return vec![KeyUsage::unknown(error)],
    };
    // A file is empty for a moment before it gets its header.
    for file in files.into_iter().filter(|file| file.bytes > 0) {
        by_key.entry(file.key).or_insert_with(|| unused(file.key)).add_file(file.bytes);
    }
    by_key.into_values().collect()
}

/// Keeps the engine's files under the first key of a source.
#[derive(Clone)]
pub struct Rotator {
    pub source: KeySource,
    pub keys: Keys,
    pub engine: Store,
    pub engine_dir: PathBuf,
    pub version: core_domain::ClusterVersion,
    pub requires_encryption: core_domain::Live<bool>,
}

impl Rotator {
    /// # Errors
    /// The signal cannot be handled.
    pub fn start(self) -> Result<()> {
        let hangups = signal(SignalKind::hangup())?;
        Service::KeyRotation.spawn(|tracker| self.run(hangups, tracker));
        Ok(())
    }

    async fn run(self, mut hangups: Signal, tracker: Tracker) {
        loop {
            tokio::select! {
                            () = self.rotate(&tracker) => {
            tracker.finish();
                                hangups.recv().await;
                            }
                            _ = hangups.recv() => {}
                        }
            match self.blocking(Self::reload).await {
                Ok(()) => tracing::info!("reloaded the encryption keys"),
                Err(error) => tracing::error!(
                    "failed to reload the encryption keys, so the old ones stay in use: {error:#}"
                ),
            }
        }
    }

    fn reload(&self) -> Result<()> {
        let (keyring, active) = (load(&self.source)?, self.keys.current().active());
        check(&storage::file_keys(&self.engine_dir)?, &keyring, Some(self.version.active()))?;
        // A file may have been created since the listing.
        if active != KeyId::Plain && !keyring.contains(active) {
            bail!("key {active} is active, and must stay until another one has replaced it");
        }
        if keyring.active() == KeyId::Plain && self.requires_encryption.get() {
            bail!("the first line is \"plain\", and require_encryption is on");
        }
        self.keys.replace(keyring);
        Ok(())
    }

    /// Returns when all files have the active key.
    async fn rotate(&self, tracker: &Tracker) {
        let (key, mut pause) = (self.keys.current().active(), RETRY_PAUSE_MIN);
        loop {
            let rewritten = self.rewrite_stale_files(tracker).await;
            tracker.end_attempt(rewritten.is_err().then_some(Blocker::Error(None)));
            match rewritten {
                Ok(true) => return tracing::info!(%key, "all files have the active encryption key"),
                _ if pause < RETRY_PAUSE_MAX => {}
                Ok(false) => {
                    tracing::warn!(%key, "files with an old encryption key are still being read, or are not the engine's")
                }
                Err(error) => tracing::warn!(%key, "the key rotation is waiting: {error:#}"),
            }
            tokio::time::sleep(pause).await;
            pause = RETRY_PAUSE_MAX.min(2 * pause);
        }
    }

    /// True if there was none. One file's failure does not keep the others from being rewritten.
    async fn rewrite_stale_files(&self, tracker: &Tracker) -> Result<bool> {
        let Some(steps) = self.blocking(|own| Ok(own.engine.inner().plan_rotation()?)).await?
        else {
            return Ok(true);
        };
        let mut outcome = Ok(());
        for step in steps {
            tracker.begin_long_step();
            let began = Instant::now();
            outcome =
                outcome.and(self.blocking(move |own| Ok(own.engine.inner().rewrite(&step)?)).await);
            tokio::time::sleep(began.elapsed() * PAUSE_FACTOR).await;
        }
        outcome.map(|()| false)
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let own = self.clone();
        spawn_blocking(move || work(&own)).await?
    }
}
