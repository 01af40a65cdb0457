//! Marks writes that may use a full datanode's remaining space. A block volume, for example, must write to its log before the log can shrink.
//!
//! SCM places such a block on full datanodes if it is requested with the size 0, and its writer marks each request.

use hdds_proto::datanode::KeyValue;

/// The key of the mark in the metadata of a chunk or block.
const KEY: &str = "reserve";

/// How much of a full volume's free space a write may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Reserve {
    /// Half of the remaining space, for work that can wait.
    Half,
    /// All of the remaining space that the archives of OMs do not need.
    Most,
}

impl Reserve {
    fn name(self) -> &'static str {
        match self {
            Self::Half => "half",
            Self::Most => "most",
        }
    }

    pub(crate) fn mark(self) -> KeyValue {
        KeyValue { key: KEY.to_owned(), value: Some(self.name().to_owned()) }
    }

    /// Parses an entry in the metadata of a chunk or block. Returns `None` if the entry is not such a mark.
    pub fn of_mark(mark: &KeyValue) -> Option<Self> {
        [Self::Half, Self::Most].into_iter().find(|it| mark.key == KEY && mark.value() == it.name())
    }
}

/// Whether the message of a failed allocation says that datanodes are full. The status code cannot show that: it only tells clients to retry.
pub fn is_out_of_space(message: &str) -> bool {
    message.contains(hdds_proto::block::Status::FailedToFindNodesWithSpace.as_str_name())
}
