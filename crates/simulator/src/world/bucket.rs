//! The object store for backups: in memory, slow, and at times failing.

use crate::dice::Dice;
use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

const LATENCY_MS_MAX: u64 = 40;

#[derive(Debug, Clone)]
pub struct Bucket {
    objects: Arc<InMemory>,
    link: Arc<Mutex<Link>>,
}

#[derive(Debug)]
struct Link {
    dice: Dice,
    failure_percent: u64,
}

impl Bucket {
    pub fn new(dice: Dice) -> Arc<Self> {
        let link = Arc::new(Mutex::new(Link { dice, failure_percent: 0 }));
        Arc::new(Self { objects: Arc::new(InMemory::new()), link })
    }

    pub fn change_failure_percent(&self, change: impl FnOnce(u64) -> u64) {
        let percent = &mut self.link.lock().failure_percent;
        *percent = change(*percent);
    }

    /// The request may be lost, or its answer after it was carried out.
    async fn call<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        travel(self.link.clone()).await?;
        let answer = request.await;
        travel(self.link.clone()).await.and(answer)
    }
}

async fn travel(link: Arc<Mutex<Link>>) -> Result<()> {
    let (delay_ms, is_lost) = {
        let Link { dice, failure_percent } = &mut *link.lock();
        (dice.scaled(1..=LATENCY_MS_MAX), dice.chance(*failure_percent))
    };
    tokio::time::sleep(Duration::from_millis(delay_ms)).await;
    match is_lost {
        true => Err(Error::Generic { store: "S3", source: "the connection was reset".into() }),
        false => Ok(()),
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a simulated bucket")
    }
}

#[async_trait]
impl ObjectStore for Bucket {
    async fn put_opts(
        &self,
        at: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.call(self.objects.put_opts(at, payload, options)).await
    }

    async fn put_multipart_opts(
        &self,
        at: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.call(self.objects.put_multipart_opts(at, options)).await
    }

    async fn get_opts(&self, at: &Path, options: GetOptions) -> Result<GetResult> {
        self.call(self.objects.get_opts(at, options)).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let bucket = self.clone();
        let delete = move |at: Path| {
            let bucket = bucket.clone();
            async move { bucket.call(bucket.objects.delete(&at)).await.map(|()| at) }
        };
        paths.and_then(delete).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let listing = self.objects.list(prefix);
        travel(self.link.clone())
            .map(|arrived| arrived.map(|()| listing))
            .try_flatten_stream()
            .boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.call(self.objects.list_with_delimiter(prefix)).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.call(self.objects.copy_opts(from, to, options)).await
    }
}
