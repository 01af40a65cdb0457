//! Pause points: where a step may leave an action half done.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::Poll;

use futures_util::future::LocalBoxFuture;

#[derive(Clone, Copy)]
enum Budget {
    /// No task is being polled: checks and the client's own background tasks do not pause.
    Unlimited,
    Points(u32),
    Paused,
}

thread_local!(static BUDGET: Cell<Budget> = const { Cell::new(Budget::Unlimited) });

/// Waits until a step lets the current task pass.
pub async fn point() {
    poll_fn(|context| match BUDGET.get() {
        Budget::Unlimited => Poll::Ready(()),
        Budget::Points(0) | Budget::Paused => {
            BUDGET.set(Budget::Paused);
            // Combinators poll only the futures that were woken.
            context.waker().wake_by_ref();
            Poll::Pending
        }
        Budget::Points(left) => {
            BUDGET.set(Budget::Points(left - 1));
            Poll::Ready(())
        }
    })
    .await;
}

/// Runs a task past at most `points` pause points. Returns its result if it has ended.
pub async fn advance<T>(task: &mut LocalBoxFuture<'_, T>, points: u32) -> Option<T> {
    let mut budget = Budget::Points(points);
    poll_fn(|context| {
        BUDGET.set(budget);
        let polled = task.as_mut().poll(context);
        budget = BUDGET.replace(Budget::Unlimited);
        match (polled, budget) {
            (Poll::Pending, Budget::Paused) => Poll::Ready(None),
            (polled, _) => polled.map(Some),
        }
    })
    .await
}

/// Forgets the budget of a task that has panicked.
pub fn reset() {
    BUDGET.set(Budget::Unlimited);
}
