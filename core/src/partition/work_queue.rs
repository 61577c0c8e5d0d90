//! Queue of work for long-running tasks.

use std::{collections::VecDeque, sync::Arc, task::Wake};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::wakeups;

/// An unbounded queue, which one task empties or several tasks take items from. Callers limit its size: they add an
/// item only if it is not in the queue.
#[derive(Debug)]
pub struct WorkQueue<T> {
    items: Mutex<VecDeque<T>>,
    filled: Arc<Filled>,
}

#[derive(Debug, Default)]
struct Filled(Notify);

impl Wake for Filled {
    fn wake(self: Arc<Self>) {
        self.0.notify_last();
    }
}

impl<T> Default for WorkQueue<T> {
    fn default() -> Self {
        Self { items: Mutex::new(VecDeque::new()), filled: Arc::default() }
    }
}

impl<T> WorkQueue<T> {
    /// Adds an item, and wakes the task that started to wait last, because its thread's caches are warm.
    pub fn push(&self, item: T) {
        self.items.lock().push_back(item);
        wakeups::wake(self.filled.clone().into());
    }

    /// Waits for an item and removes it. Several tasks may call this. Cancel safe.
    pub async fn next(&self) -> T {
        loop {
            let filled = self.filled.0.notified();
            let (item, is_more) = {
                let mut items = self.items.lock();
                (items.pop_front(), !items.is_empty())
            };
            if is_more {
                // Two pushes wake one task only if no task was waiting.
                self.filled.0.notify_last();
            }
            if let Some(item) = item {
                return item;
            }
            filled.await;
        }
    }

    /// Waits until the queue is not empty, and removes all items in order. Only one task may call this. Cancel safe.
    pub async fn take(&self) -> Vec<T> {
        loop {
            let filled = self.filled.0.notified();
            let items = self.take_now();
            if !items.is_empty() {
                return items;
            }
            filled.await;
        }
    }

    /// Removes all items without waiting.
    #[must_use]
    pub fn take_now(&self) -> Vec<T> {
        std::mem::take(&mut *self.items.lock()).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn take_returns_items_from_before_and_during_the_wait() {
        let queue = Arc::new(WorkQueue::default());
        queue.push(1);
        queue.push(2);
        assert_eq!(queue.take().await, [1, 2]);
        #[expect(clippy::disallowed_methods, reason = "the test needs a second task")]
        let waiting = tokio::spawn({
            let queue = queue.clone();
            async move { queue.take().await }
        });
        tokio::task::yield_now().await;
        queue.push(3);
        assert_eq!(waiting.await.unwrap(), [3]);
        assert!(queue.take_now().is_empty());
    }

    #[tokio::test]
    async fn each_of_several_tasks_takes_an_item() {
        let queue = WorkQueue::default();
        let (first, second) = (queue.next(), queue.next());
        let fill = async {
            queue.push(1);
            queue.push(2);
        };
        let (first, second, ()) = tokio::join!(first, second, fill);
        assert_eq!(first + second, 3);
        assert!(queue.take_now().is_empty());
    }
}
