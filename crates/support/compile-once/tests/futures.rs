//! A function with the attribute behaves like the plain `async fn`.

use std::num::ParseIntError;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use compile_once::compile_once;

struct Sum(u32);

impl Sum {
    #[compile_once]
    async fn add(&mut self, mut text: &str) -> Result<&u32, ParseIntError> {
        text = text.trim();
        self.0 += std::future::ready(text.parse::<u32>()).await?;
        Ok(&self.0)
    }
}

#[compile_once]
async fn hold(_guard: Arc<()>) {
    std::future::pending::<()>().await;
}

fn poll<T>(future: impl Future<Output = T> + Send + Sync) -> Poll<T> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn the_body_runs_only_when_it_is_polled() {
    let mut sum = Sum(1);
    drop(sum.add("10"));
    assert_eq!(poll(sum.add(" 2")), Poll::Ready(Ok(&3)));
    assert!(matches!(poll(sum.add("two")), Poll::Ready(Err(_))));
}

#[test]
fn an_unused_argument_lives_until_the_future_is_dropped() {
    let guard = Arc::new(());
    let mut future = Box::pin(hold(guard.clone()));
    assert_eq!((poll(&mut future), Arc::strong_count(&guard)), (Poll::Pending, 2));
    drop(future);
    assert_eq!(Arc::strong_count(&guard), 1);
}
