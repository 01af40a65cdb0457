//! The ids of the block layer. Each has its own type, so that a block's local id cannot be passed
//! as a container id.

use std::fmt;
use std::str::FromStr;

use uuid::Uuid;

macro_rules! integer_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

integer_id!(
    /// The id of a container, assigned by SCM from 1 upwards. On disk and on the wire it is a
    /// positive `int64`.
    ContainerId
);
integer_id!(
    /// The id of a block within its container (`localID`). It is unique in the cluster.
    LocalId
);

macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub Uuid);

        impl $name {
            /// A new random id.
            #[cfg(feature = "random")]
            pub fn random() -> Self {
                Self(Uuid::new_v4())
            }

            /// Builds the id from the two 64-bit halves of a Java UUID
            /// (`UUID.getMostSignificantBits`, `getLeastSignificantBits`).
            pub fn from_halves(most: i64, least: i64) -> Self {
                Self(Uuid::from_u64_pair(most.cast_unsigned(), least.cast_unsigned()))
            }

            /// Returns the most and the least significant 64 bits, as a Java UUID stores them.
            pub fn halves(self) -> (i64, i64) {
                let (most, least) = self.0.as_u64_pair();
                (most.cast_signed(), least.cast_signed())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl FromStr for $name {
            type Err = uuid::Error;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }
    };
}

uuid_id!(
    /// The id of a datanode, which generates it at its first start and stores it in `datanode.id`.
    DatanodeId
);
uuid_id!(
    /// The id of a pipeline. For RATIS it is also the id of the pipeline's Raft group.
    PipelineId
);
