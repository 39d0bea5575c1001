//! A place for backups: `s3://bucket/path` or `file:///absolute/path`.
//!
//! Names here are relative to that place. S3's credentials, region and endpoint come from the `AWS_*` variables.

use crate::error::{BackupError, Result};
use crate::{bucket, folder};
use bytes::Bytes;
use core_domain::blocking::spawn_blocking;
use encryption::{EncryptionError, KeyId, Keyring};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use std::fs::Metadata;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use url::Url;

const URL_BYTES_MAX: usize = 1000;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const DELETED_AT_ONCE: usize = 16;
/// A chain's files lie at most this far below its folder.
const LEVELS_MAX: usize = 2;
/// A server may quote them in its error.
const SECRETS: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];

/// A store that stands in for an S3 server.
pub type Bucket = Arc<dyn ObjectStore>;

type RoomCheck = dyn Fn(&std::path::Path, u64) -> bool + Send + Sync;

#[derive(Clone)]
pub struct Destination {
    url: String,
    store: Arc<dyn ObjectStore>,
    root: Path,
    /// Of a `file:` URL.
    folder: Option<PathBuf>,
    patience: Duration,
    keyring: Arc<Keyring>,
    has_room: Arc<RoomCheck>,
}

/// What a listing says of a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stored {
    pub bytes: u64,
    /// Changes when the file is written.
    version: u64,
}

impl Stored {
    fn new(bytes: u64, version: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        version.hash(&mut hasher);
        Self { bytes, version: hasher.finish() }
    }
}

impl Destination {
    /// The one spelling of `url`.
    ///
    /// # Errors
    /// `Location`, which does not repeat the URL.
    pub fn normalise(url: &str) -> Result<String> {
        parse(url).map(|(url, _)| url.into())
    }

    /// Does not reach the destination yet.
    ///
    /// # Errors
    /// The URL or the environment is wrong.
    pub fn open(url: &str) -> Result<Self> {
        Self::open_with(url, None)
    }

    /// As [`open`](Self::open). An `s3:` URL leads to `bucket`, if there is one.
    ///
    /// # Errors
    /// Those of `open`.
    pub fn open_with(url: &str, bucket: Option<Bucket>) -> Result<Self> {
        let (url, root) = parse(url)?;
        let folder = url.to_file_path().ok().filter(|_| url.scheme() == "file");
        let store: Arc<dyn ObjectStore> = match (&folder, bucket) {
            (Some(_), _) => Arc::new(LocalFileSystem::new().with_automatic_cleanup(false)),
            (None, Some(bucket)) => bucket,
            (None, None) => {
                let name = url.host_str().unwrap_or_default();
                Arc::new(bucket::open(name, |error| access(url.as_str(), error))?)
            }
        };
        Ok(Self {
            url: url.into(),
            store,
            root,
            folder,
            patience: Duration::ZERO,
            keyring: Arc::default(),
            has_room: Arc::new(|_, _| true),
        })
    }

    /// Each request is repeated for so long while the server is away.
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Files are sealed with its active key, and must have one of its keys to be read.
    #[must_use]
    pub fn with_keyring(self, keyring: Arc<Keyring>) -> Self {
        Self { keyring, ..self }
    }

    /// A local folder takes a file only if `has_room` allows so many more bytes there.
    #[must_use]
    pub fn with_room_check(
        self,
        has_room: impl Fn(&std::path::Path, u64) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { has_room: Arc::new(has_room), ..self }
    }

    /// Also reads files that are not encrypted, and so not authenticated.
    #[must_use]
    pub fn accepting_plain(&self) -> Self {
        self.clone().with_keyring(Arc::new(self.keyring.with_plain()))
    }

    pub fn active_key(&self) -> KeyId {
        self.keyring.active()
    }

    /// What to store as the file `name`.
    pub(crate) fn seal(&self, name: &str, content: Vec<u8>) -> Bytes {
        self.keyring.seal(name, content).into()
    }

    pub(crate) fn unseal(&self, name: &str, stored: Bytes) -> Result<Bytes> {
        self.keyring.unseal(name, stored.into()).map(Bytes::from).map_err(|reason| match reason {
            EncryptionError::Inauthentic => self.damaged(name, reason.to_string()),
            reason => BackupError::Key { file: self.url_of(name), reason },
        })
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// # Errors
    /// `Location` if what this process writes there would be deleted when it stops.
    pub async fn check_is_lasting(&self) -> Result<()> {
        if self.in_folder(|path| Ok(folder::is_transient(&path))).await? {
            return Err(BackupError::Location(
                "systemd deletes this folder when the service stops (PrivateTmp= or RuntimeDirectory=)",
            ));
        }
        Ok(())
    }

    pub(crate) fn url_of(&self, name: &str) -> String {
        format!("{}/{name}", self.url)
    }

    pub(crate) fn damaged(&self, name: &str, reason: impl Into<String>) -> BackupError {
        BackupError::Damaged { file: self.url_of(name), reason: reason.into() }
    }

    /// The file appears whole or not at all, and is durable on return.
    pub(crate) async fn put(&self, name: &str, content: Bytes) -> Result<()> {
        let (has_room, bytes) = (self.has_room.clone(), content.len() as u64);
        self.in_folder(move |folder| {
            // A backup has every row and every password verifier.
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
            has_room(&folder, bytes).then_some(()).ok_or_else(|| {
                std::io::Error::other("no space left on device, apart from the database's reserve")
            })
        })
        .await?;
        let path = self.path(name);
        let put = self.persistently(|| self.store.put(&path, content.clone().into())).await;
        put.map_err(|error| self.failure(&error))?;
        let name = name.to_owned();
        self.in_folder(move |folder| {
            let file = folder.join(name);
            let top = folder.parent().unwrap_or(&folder);
            file.ancestors()
                .take_while(|path| path.starts_with(top))
                .try_for_each(|path| std::fs::File::open(path)?.sync_all())
        })
        .await
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Bytes> {
        let path = self.path(name);
        let got = self.persistently(|| async { self.store.get(&path).await?.bytes().await }).await;
        got.map_err(|error| match error {
            object_store::Error::NotFound { .. } => BackupError::Missing(self.url_of(name)),
            error => self.failure(&error),
        })
    }

    /// The names of the folders at the top.
    pub(crate) async fn folders(&self) -> Result<Vec<String>> {
        Ok(self.list("").await?.0)
    }

    /// The names of the files directly in `folder`.
    pub(crate) async fn files(&self, folder: &str) -> Result<Vec<String>> {
        Ok(self.list(folder).await?.1)
    }

    /// All files in and below `folder`, by their names.
    pub(crate) async fn inventory(&self, folder: &str) -> Result<Vec<(String, Stored)>> {
        if self.folder.is_none() {
            let file = |object: &ObjectMeta| {
                let name: Path = object.location.prefix_match(&self.root)?.collect();
                let stored = Stored::new(object.size, (&object.e_tag, object.last_modified));
                Some((name.to_string(), stored))
            };
            return Ok(self.objects(folder).await?.iter().filter_map(file).collect());
        }
        let name = folder.to_owned();
        let files = self.in_folder(move |root| folder::files(&root, &name, LEVELS_MAX)).await?;
        let stored = |file: Metadata| Stored::new(file.len(), (file.ctime(), file.ctime_nsec()));
        Ok(files.into_iter().map(|(name, file)| (name, stored(file))).collect())
    }

    /// The names of the folders, and of the files, directly in `folder`.
    async fn list(&self, folder: &str) -> Result<(Vec<String>, Vec<String>)> {
        if self.folder.is_some() {
            let name = folder.to_owned();
            let entries = self.in_folder(move |root| folder::entries(&root.join(name))).await?;
            let names = |is_folder: bool| {
                let wanted = entries.iter().filter(|(_, entry)| entry.is_dir() == is_folder);
                wanted.map(|(name, _)| name.clone()).collect()
            };
            return Ok((names(true), names(false)));
        }
        let path = if folder.is_empty() { self.root.clone() } else { self.path(folder) };
        let listed = self.persistently(|| self.store.list_with_delimiter(Some(&path))).await;
        let listed = listed.map_err(|error| self.failure(&error))?;
        let name = |path: &Path| path.filename().map(str::to_owned);
        let files = listed.objects.iter().filter_map(|object| name(&object.location)).collect();
        Ok((listed.common_prefixes.iter().filter_map(name).collect(), files))
    }

    /// Everything in and below `folder` of a bucket.
    async fn objects(&self, folder: &str) -> Result<Vec<ObjectMeta>> {
        let path = self.path(folder);
        let list = || self.store.list(Some(&path)).try_collect();
        self.persistently(list).await.map_err(|error| self.failure(&error))
    }

    /// Deletes `folder` with all that is in it.
    pub(crate) async fn remove(&self, folder: &str) -> Result<()> {
        if self.folder.is_some() {
            let folder = folder.to_owned();
            let removing =
                self.in_folder(move |root| match std::fs::remove_dir_all(root.join(folder)) {
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
                    removed => removed,
                });
            return removing.await;
        }
        let deletions = stream::iter(self.objects(folder).await?).map(|object| async move {
            self.persistently(|| self.store.delete(&object.location))
                .await
                .map_err(|error| self.failure(&error))
        });
        deletions.buffer_unordered(DELETED_AT_ONCE).try_collect().await
    }

    fn path(&self, name: &str) -> Path {
        self.root.parts().chain(name.split('/').map(Into::into)).collect()
    }

    /// Does nothing for a bucket.
    async fn in_folder<T: Default + Send + 'static>(
        &self,
        work: impl FnOnce(PathBuf) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let Some(folder) = self.folder.clone() else { return Ok(T::default()) };
        let done = spawn_blocking(|| work(folder)).await;
        done.map_err(|error| self.failure(&error))?.map_err(|error| self.failure(&error))
    }

    async fn persistently<T, F>(&self, request: impl Fn() -> F) -> object_store::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let (began, mut has_warned) = (Instant::now(), false);
        loop {
            // `object_store` panics on what does not fit into a request, and that includes tokens that a server has issued.
            let Ok(outcome) = AssertUnwindSafe(request()).catch_unwind().await else {
                let source = "the AWS_* variables or the credentials make no valid request".into();
                return Err(object_store::Error::Generic { store: "S3", source });
            };
            match outcome {
                Err(error @ object_store::Error::Generic { .. })
                    if self.folder.is_none() && began.elapsed() < self.patience =>
                {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!("{}: will retry", self.failure(&error));
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }

    fn failure(&self, error: &dyn std::error::Error) -> BackupError {
        access(&self.url, error)
    }
}

fn access(url: &str, error: &dyn std::error::Error) -> BackupError {
    let mut reason = error.to_string();
    let cause = std::iter::successors(error.source(), |error| error.source())
        .last()
        .map(ToString::to_string);
    if let Some(cause) = cause.filter(|cause| !reason.contains(cause)) {
        reason = format!("{reason}: {cause}");
    }
    for secret in SECRETS.iter().filter_map(|name| variable(name)) {
        reason = reason.replace(&secret, "***");
    }
    BackupError::Access { url: url.to_owned(), reason }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

fn parse(text: &str) -> Result<(Url, Path)> {
    const FORMS: &str = "write s3://bucket/path or file:///absolute/path";
    if text.len() > URL_BYTES_MAX {
        return Err(BackupError::Location("it is longer than 1000 bytes"));
    }
    let mut url = Url::parse(text).map_err(|_| BackupError::Location(FORMS))?;
    if !url.username().is_empty()
        || url.password().is_some()
        || url.query().is_some()
        || url.fragment().is_some()
    {
        return Err(BackupError::Location(
            "credentials and options belong in the AWS_* variables of the nodes' environment",
        ));
    }
    let is_bucket = |host: &str| {
        !host.is_empty()
            && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
    };
    let path = url.path().trim_end_matches('/').to_owned();
    let is_known = match url.scheme() {
        "s3" => url.host_str().is_some_and(is_bucket) && url.port().is_none(),
        // The URL parser would also take `file:relative`.
        "file" => text.starts_with("file:///") && !path.is_empty(),
        _ => false,
    };
    let root =
        Path::from_url_path(&path).ok().filter(|_| is_known).ok_or(BackupError::Location(FORMS))?;
    url.set_path(&path);
    Ok((url, root))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_has_one_spelling() {
        for (given, kept) in [
            ("s3://b/prod/", "s3://b/prod"),
            ("s3://b/", "s3://b"),
            ("file:///x/../a b/", "file:///a%20b"),
        ] {
            assert_eq!(Destination::normalise(given).unwrap(), kept);
        }
    }

    #[test]
    fn a_refusal_never_repeats_the_location() {
        let wrong = [
            "s3://me:secret@b/x",
            "s3://b/x?key=secret",
            "/secret",
            "file:secret",
            "file://secret/x",
            "gs://secret",
            "file:///",
        ];
        for url in wrong {
            let refusal = Destination::normalise(url).unwrap_err().to_string();
            assert!(!refusal.contains("secret"), "{refusal}");
        }
    }
}
