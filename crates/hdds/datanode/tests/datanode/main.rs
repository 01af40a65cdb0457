//! The datanode from the outside: commands and their result codes, pipelines applied again, and three
//! datanodes with an SCM that only says what the test wants.

mod backlog;
mod cluster;
mod commands;
mod erasure_coded;
mod first_chunks;
mod gaps;
mod identity;
mod pipeline;
mod reconfig;
mod space;
mod streams;
mod support;
mod upkeep;
