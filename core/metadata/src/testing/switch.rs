//! Takes the images of tests through a switch of the backend.

use std::sync::Arc;

use quorate_consensus::{LogId, ids::Epoch};

use super::TestMetadata;
use crate::{
    Command,
    adoption::{self, LogState, Reader},
    generation::{self, Generation},
    restore::first_image,
    switch::{Barrier, PrepareSwitch, SwitchMode},
};

/// The id that the backend of a new generation chooses.
pub const TARGET_LOG: LogId = LogId([9; 16]);

impl TestMetadata {
    /// Begins a switch from raftrs to etcd with the voters 1 to 3, and returns its command.
    pub fn prepare_switch(&mut self, mode: SwitchMode) -> PrepareSwitch {
        let number = generation::next_number(&self.image);
        let command = PrepareSwitch {
            number,
            id: u128::from(number).to_be_bytes().to_vec(),
            backend: "etcd".to_owned(),
            kind: "etcd".to_owned(),
            voters: (1..=3).map(|node| (node, format!("host{node}:9093"))).collect(),
            source_backend: "raftrs".to_owned(),
            mode: mode.into(),
            timeout_ms: 60_000,
        };
        self.accept(Command::PrepareSwitch(command.clone()));
        command
    }

    /// Runs a switch up to its barrier, and returns the next generation.
    pub fn pass_barrier(&mut self) -> Generation {
        let number = self.prepare_switch(SwitchMode::Normal).number;
        self.accept(Command::Barrier(Barrier { number, log_id: TARGET_LOG.0.to_vec() }));
        self.image.barrier().unwrap().clone()
    }

    /// Continues in the log of a generation whose origin is the current image, with node 1 as the controller.
    pub fn adopt(&mut self, generation: &Generation) {
        let first = Arc::new(first_image(&self.image, generation).unwrap());
        let mut reader = Reader::new(generation, TARGET_LOG);
        self.epoch = generation.base.epoch(Epoch(1));
        self.log.clear();
        for entry in adoption::entries(generation, first, 1 << 20) {
            if let LogState::Adopted(image) = reader.push(reader.index().next(), Epoch(1), &entry) {
                self.image = image.clone();
            }
            self.log.push((self.epoch, entry.to_vec()));
        }
        self.controller_up(1).unwrap();
    }
}
