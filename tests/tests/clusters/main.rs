//! Tests of clusters of `quorate server` processes, with Kafka's clients and etcd.
//!
//! They are one binary, so that the tests of all files run in parallel: they mostly wait.

mod admin_logging;
mod backend_names;
mod clients;
mod compaction;
mod configs;
mod consensus_commands;
mod console;
mod console_guards;
mod controller_tools;
mod dev;
mod disks;
mod doctor;
mod etcd;
mod faults;
mod group_clients;
mod group_commands;
mod group_configs;
mod group_failover;
mod group_histories;
mod group_restarts;
mod histories;
mod interface;
mod kafka_configuration;
mod limits;
mod matrix;
mod monitoring;
mod odd_values;
mod outage;
mod procedures;
mod quickstart;
mod rack_awareness;
mod reassignment;
mod recovery;
mod request_costs;
mod roles;
mod security;
mod silence;
mod slow_lookups;
mod startup;
mod switch;
mod thread_shares;
mod topic_commands;
mod transactions;
mod upgrade;
