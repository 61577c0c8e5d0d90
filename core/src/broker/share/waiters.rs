//! The long polls that wait for the records of a share-partition.
//!
//! A change wakes only the oldest one, and only that one watches the replica. Each wakes the oldest of the rest when it ends, so
//! records reach as many members as they suffice for.

use std::{collections::VecDeque, sync::Arc};

use crate::partition::work_queue::WorkQueue;

#[derive(Default)]
pub(super) struct Waiters {
    /// Sorted by ticket.
    queue: VecDeque<Waiter>,
    next_ticket: u64,
}

struct Waiter {
    ticket: u64,
    /// The queue of the request, and the place of the partition in it.
    woken: (Arc<WorkQueue<usize>>, usize),
    bytes_min: usize,
    is_woken: bool,
}

impl Waiter {
    fn wake(&mut self) {
        if !std::mem::replace(&mut self.is_woken, true) {
            self.woken.0.push(self.woken.1);
        }
    }
}

impl Waiters {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns the ticket of the new waiter.
    pub(super) fn add(&mut self, woken: (Arc<WorkQueue<usize>>, usize), bytes_min: usize) -> u64 {
        self.next_ticket += 1;
        self.queue.push_back(Waiter { ticket: self.next_ticket, woken, bytes_min, is_woken: false });
        self.next_ticket
    }

    pub(super) fn remove(&mut self, ticket: u64) {
        self.queue.remove(self.position(ticket));
        self.wake_first();
    }

    /// Lets a waiter be woken again. Returns whether it is the oldest.
    pub(super) fn rearm(&mut self, ticket: u64) -> bool {
        let position = self.position(ticket);
        if let Some(waiter) = self.queue.get_mut(position) {
            waiter.is_woken = false;
        }
        position == 0
    }

    pub(super) fn wake_first(&mut self) {
        self.queue.iter_mut().take(1).for_each(Waiter::wake);
    }

    /// Offers the records that a waiter has left to the next one that needs fewer than `bytes_min`.
    pub(super) fn pass_on(&mut self, ticket: u64, bytes_min: usize) {
        let later = self.position(ticket) + 1;
        let later = self.queue.iter_mut().skip(later);
        later.filter(|waiter| waiter.bytes_min < bytes_min).take(1).for_each(Waiter::wake);
    }

    pub(super) fn wake_all(&mut self) {
        self.queue.iter_mut().for_each(Waiter::wake);
    }

    fn position(&self, ticket: u64) -> usize {
        self.queue.partition_point(|waiter| waiter.ticket < ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_wakes_one_of_many_waiters_and_its_end_the_next() {
        let (mut waiters, woken) = (Waiters::default(), Arc::new(WorkQueue::default()));
        let bytes_min = |place| if place == 150 { 1 } else { 1000 };
        let tickets: Vec<_> =
            (0..200).map(|place| waiters.add((woken.clone(), place), bytes_min(place))).collect();
        waiters.wake_first();
        waiters.wake_first();
        assert_eq!(woken.take_now(), [0]);
        assert_eq!([0, 1].map(|place| waiters.rearm(tickets[place])), [true, false]);
        waiters.pass_on(tickets[0], 1000);
        assert_eq!(woken.take_now(), [150]);
        waiters.remove(tickets[0]);
        assert_eq!(woken.take_now(), [1]);
    }
}
