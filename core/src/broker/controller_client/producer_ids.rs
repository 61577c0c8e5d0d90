//! The producer ids (KIP-98) that this broker can assign, in blocks from the active controller.

use std::{collections::VecDeque, ops::Range};

use crate::{
    ids::ProducerId,
    runtime::watch::{self, Closed},
};

#[derive(Debug, Default)]
pub(crate) struct ProducerIds {
    blocks: watch::Sender<Blocks>,
}

#[derive(Debug, Default)]
struct Blocks {
    ranges: VecDeque<Range<i64>>,
    /// Blocks that begin below this id are dropped.
    min: i64,
}

impl Blocks {
    fn available(&self) -> i64 {
        self.ranges.iter().map(|block| block.end - block.start).sum()
    }

    fn take(&mut self) -> Option<ProducerId> {
        while let Some(block) = self.ranges.front_mut() {
            if let Some(id) = block.next() {
                return Some(ProducerId(id));
            }
            self.ranges.pop_front();
        }
        None
    }
}

impl ProducerIds {
    /// Waits for a block if none is left.
    pub(crate) async fn next(&self) -> Result<ProducerId, Closed> {
        let mut blocks = self.blocks.subscribe();
        loop {
            if let Some(id) = self.take() {
                return Ok(id);
            }
            blocks.wait_for(|blocks| blocks.available() > 0).await?;
        }
    }

    /// Returns `None` while the next block is requested.
    pub(crate) fn take(&self) -> Option<ProducerId> {
        let mut id = None;
        self.blocks.send_if_modified(|blocks| {
            id = blocks.take();
            id.is_some()
        });
        id
    }

    pub(super) fn add_block(&self, block: Range<i64>) {
        self.blocks.send_modify(|blocks| {
            blocks.ranges.extend(Some(block).filter(|block| block.start >= blocks.min))
        });
    }

    /// Drops the blocks below `min`, also those that arrive later.
    pub(super) fn drop_below(&self, min: i64) {
        self.blocks.send_modify(|blocks| {
            blocks.min = min;
            blocks.ranges.retain(|block| block.start >= min);
        });
    }

    /// Waits until fewer than `count` ids are left.
    pub(super) async fn below(&self, count: i64) -> Result<(), Closed> {
        self.blocks.subscribe().wait_for(|blocks| blocks.available() < count).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_assigned_once_and_across_blocks() {
        let ids = ProducerIds::default();
        assert_eq!(ids.take(), None);
        for block in [3..5, 5..5, 1000..1001] {
            ids.add_block(block);
        }
        let assigned: Vec<i64> = std::iter::from_fn(|| ids.take()).map(|id| id.0).collect();
        assert_eq!(assigned, [3, 4, 1000]);
        assert_eq!(ids.blocks.borrow().available(), 0);
    }

    #[test]
    fn no_id_below_the_minimum_is_assigned() {
        let ids = ProducerIds::default();
        ids.add_block(0..10);
        ids.drop_below(100);
        ids.add_block(10..20);
        ids.add_block(100..110);
        assert_eq!(ids.take(), Some(ProducerId(100)));
    }
}
