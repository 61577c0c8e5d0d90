//! The etcd backend with real etcd servers.

mod brokers;
mod common;
mod diverged;
mod failover;
mod faults;
mod history;
mod limits;
mod log;
mod model;
mod operations;
mod outside;
mod refused;
mod rejecting_proxy;
mod rejections;
mod storm;
