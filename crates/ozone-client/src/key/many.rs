//! Many small keys at once, over the connections of one client.
//!
//! One key spends most of its time waiting for syncs and answers. Hundreds in flight share them.

use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use hadoop_rpc::trace;
use tokio_util::task::AbortOnDropHandle;

use super::{KeyReader, KeySummary, NewKey};
use crate::{Bucket, ClientError, OzoneClient};

/// The number of keys that are written or read concurrently.
pub const IN_FLIGHT: usize = 1024;

/// Runs up to `count` jobs concurrently and yields their results in input order. The jobs continue
/// while the caller processes a result, and are cancelled when the stream is dropped.
pub fn at_once<F>(count: usize, jobs: impl Stream<Item = F>) -> impl Stream<Item = F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    jobs.map(begin).buffered(count.max(1))
}

/// Spawns a job on the current runtime. The job runs even if the returned future is not polled, and
/// is cancelled when that future is dropped.
pub fn begin<F>(job: F) -> impl Future<Output = F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    let (id, job) = (trace::current(), Box::pin(job));
    let task = tokio::spawn(async move { trace::traced(Some(&id), "many", job).await });
    AbortOnDropHandle::new(task)
        .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

impl OzoneClient {
    /// Writes in-memory keys with the properties of `like`, [`IN_FLIGHT`] at a time. Yields each
    /// name with its result in input order; a failed key does not stop the others.
    pub fn put_keys(
        &self,
        bucket: &Bucket,
        like: &NewKey,
        keys: impl Stream<Item = (String, Bytes)>,
    ) -> impl Stream<Item = (String, Result<(), ClientError>)> {
        let jobs = keys.map(|(name, data)| {
            let (client, volume, bucket) =
                (self.clone(), bucket.volume.clone(), bucket.name.clone());
            let new = NewKey { size: data.len() as u64, ..like.clone() };
            async move {
                let put = async {
                    let mut writer = client.create_key(&volume, &bucket, &name, new).await?;
                    writer.write(data).await?;
                    writer.close().await
                };
                let outcome = put.await;
                (name, outcome)
            }
        });
        at_once(IN_FLIGHT, jobs)
    }

    /// Streams the keys and directories whose names begin with `prefix`. The stream ends after the
    /// first error.
    pub fn keys_with_prefix(
        &self,
        bucket: &Bucket,
        prefix: &str,
    ) -> impl Stream<Item = Result<KeySummary, ClientError>> {
        let pages = stream::try_unfold((None::<String>, true), move |(start, more)| async move {
            if !more {
                return Ok::<_, ClientError>(None);
            }
            let (keys, more) =
                self.list_keys(bucket, prefix, start.as_deref(), self.settings.list_page).await?;
            let last = keys.last().map(|key| key.name.clone());
            Ok(last.map(|last| (stream::iter(keys).map(Ok), (Some(last), more))))
        });
        pages.try_flatten()
    }

    /// Readers of keys, in the order of `names`. [`IN_FLIGHT`] are opened at once, and small ones have their data already.
    pub fn read_keys(
        &self,
        bucket: &Bucket,
        names: impl Stream<Item = String>,
    ) -> impl Stream<Item = (String, Result<KeyReader, ClientError>)> {
        let jobs = names.map(|name| {
            let (client, volume, bucket) =
                (self.clone(), bucket.volume.clone(), bucket.name.clone());
            async move {
                let opened =
                    async { client.read_key(&volume, &bucket, &name).await?.prefetched().await };
                let opened = opened.await;
                (name, opened)
            }
        });
        at_once(IN_FLIGHT, jobs)
    }
}
