//! States of a pipeline.

use std::fmt;

/// The life cycle state of a pipeline (`HddsProtos.PipelineState`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum PipelineState {
    /// SCM has chosen the pipeline's datanodes, but not all of them have reported it yet.
    Allocated,
    /// The pipeline accepts writes.
    Open,
    /// An operator has deactivated the pipeline, so it gets no new blocks.
    Dormant,
    /// The pipeline gets no new blocks and will be removed.
    Closed,
}

impl PipelineState {
    /// Returns the state's name in JSON and command output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Allocated => "ALLOCATED",
            Self::Open => "OPEN",
            Self::Dormant => "DORMANT",
            Self::Closed => "CLOSED",
        }
    }
}

impl fmt::Display for PipelineState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
