//! The `ozone` program as users run it. These tests are one binary, because linking takes longer than most of them.

#[path = "../harness/mod.rs"]
#[cfg_attr(not(feature = "daemons"), allow(dead_code, reason = "most tests need daemons"))]
mod harness;

mod admin;
mod authorization;
mod callers;
mod daemons;
mod debug;
mod environment;
mod erasure_coding;
mod file_handles;
mod files;
mod fsck;
mod local;
mod open_keys;
mod sizes;
mod small_keys;
mod tools;
mod transcripts;
mod web;
