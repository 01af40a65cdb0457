//! Compares what a service keeps for each bucket with the current list of buckets.

use std::collections::HashMap;
use std::hash::Hash;

use ozone_daemon::tasks;

use super::Stopped;

/// Removes the entries of `known` that are not `wanted`, and returns the wanted keys that it lacks. The map gets the capacity for those keys.
///
/// There can be 100,000 buckets, so the work is linear and runs on a blocking thread.
pub(super) async fn reconcile<K, V>(
    known: &mut HashMap<K, V>,
    wanted: Vec<K>,
) -> Result<Vec<K>, Stopped>
where
    K: Hash + Eq + Send + 'static,
    V: Send + 'static,
{
    let mut before = std::mem::take(known);
    let comparing = tasks::spawn_blocking(move || {
        let (mut kept, mut missing) = (HashMap::with_capacity(wanted.len()), Vec::new());
        for key in wanted {
            match before.remove(&key) {
                Some(value) => drop(kept.insert(key, value)),
                None => missing.push(key),
            }
        }
        (kept, missing)
    });
    let (kept, missing) = comparing.await?;
    *known = kept;
    Ok(missing)
}

#[cfg(test)]
mod tests {
    use std::hash::Hasher;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    const BUCKETS: usize = 100_000;
    static COMPARISONS: AtomicUsize = AtomicUsize::new(0);

    #[derive(Eq, Debug)]
    struct Bucket(usize);

    impl PartialEq for Bucket {
        fn eq(&self, other: &Self) -> bool {
            assert!(COMPARISONS.fetch_add(1, Ordering::Relaxed) < 3 * BUCKETS, "not linear");
            self.0 == other.0
        }
    }

    impl Hash for Bucket {
        fn hash<H: Hasher>(&self, state: &mut H) {
            self.0.hash(state);
        }
    }

    #[tokio::test]
    async fn each_bucket_is_compared_a_few_times_at_most() {
        let mut known: HashMap<_, _> = (0..BUCKETS).map(|it| (Bucket(it), it)).collect();
        let missing = reconcile(&mut known, (1..=BUCKETS).map(Bucket).collect()).await.unwrap();
        assert_eq!(missing, [Bucket(BUCKETS)]);
        assert_eq!((known.get(&Bucket(0)), known.get(&Bucket(7))), (None, Some(&7)));
        assert_eq!(known.len(), BUCKETS - 1);
    }
}
