//! Replication configs: replication with Raft, standalone, and erasure coding (EC).

use std::fmt;

use thiserror::Error;

/// The number of full replicas, for the replication types RATIS and STAND_ALONE.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ReplicationFactor {
    /// A single replica, without redundancy.
    One,
    /// Three replicas on different datanodes.
    Three,
}

impl ReplicationFactor {
    /// Returns the number of replicas.
    pub fn count(self) -> usize {
        match self {
            Self::One => 1,
            Self::Three => 3,
        }
    }

    /// Returns the factor's name on the wire and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::One => "ONE",
            Self::Three => "THREE",
        }
    }
}

/// The algorithm that computes the parity of erasure-coded data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum EcCodec {
    /// Reed-Solomon.
    Rs,
    /// A single parity block, computed as the XOR of the data blocks.
    Xor,
}

/// An erasure coding config, e.g. `rs-6-3-1024k`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Ec {
    /// The algorithm that computes the parity.
    pub codec: EcCodec,
    /// The number of data blocks in a block group.
    pub data: u32,
    /// The number of parity blocks in a block group.
    pub parity: u32,
    /// The size of one cell of a stripe, in bytes.
    pub chunk_bytes: u32,
}

/// Replication of a key, bucket, container or pipeline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ReplicationConfig {
    /// Full replicas, which Raft replicates while the container is open.
    Ratis(ReplicationFactor),
    /// Full replicas without Raft, which the client accesses on each datanode directly. Used only
    /// for reads.
    StandAlone(ReplicationFactor),
    /// Erasure coding: data and parity blocks are striped over several datanodes.
    Ec(Ec),
}

/// The error for a replication config that cannot be parsed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ReplicationError {
    /// The replication type is unknown.
    #[error("unsupported replication type {0:?}: use RATIS, STAND_ALONE or EC")]
    Type(String),
    /// The replication factor is neither ONE nor THREE.
    #[error("unsupported replication factor {0:?}: use ONE (1) or THREE (3)")]
    Factor(String),
    /// The EC config is not of the form codec-data-parity-chunk.
    #[error("unsupported EC replication {0:?}: use CODEC-DATA-PARITY-CHUNK, e.g. rs-6-3-1024k")]
    Ec(String),
}

impl ReplicationConfig {
    /// Java Ozone's default replication config, RATIS/THREE.
    pub const DEFAULT: Self = Self::Ratis(ReplicationFactor::Three);

    /// Parses a replication config from a command line or configuration: a type such as `RATIS`,
    /// and a replication such as `ONE`, `3` or `rs-3-2-1024k`.
    ///
    /// # Errors
    /// [`ReplicationError`], which names the invalid part.
    pub fn parse(kind: &str, replication: &str) -> Result<Self, ReplicationError> {
        match kind {
            "RATIS" => factor(replication).map(Self::Ratis),
            "STAND_ALONE" => factor(replication).map(Self::StandAlone),
            "EC" => parse_ec(replication).map(Self::Ec),
            other => Err(ReplicationError::Type(other.to_owned())),
        }
    }

    /// Returns the number of datanodes in a pipeline with this replication config.
    pub fn required_nodes(self) -> usize {
        match self {
            Self::Ratis(factor) | Self::StandAlone(factor) => factor.count(),
            Self::Ec(ec) => (ec.data + ec.parity) as usize,
        }
    }

    /// Returns the replication type's name: `RATIS`, `STAND_ALONE` or `EC`.
    pub fn type_name(self) -> &'static str {
        match self {
            Self::Ratis(_) => "RATIS",
            Self::StandAlone(_) => "STAND_ALONE",
            Self::Ec(_) => "EC",
        }
    }

    /// Returns the bytes that `size` bytes of data occupy on all replicas, including parity
    /// (`QuotaUtil.getReplicatedSize`).
    pub fn replicated_size(self, size: u64) -> u64 {
        match self {
            Self::Ratis(factor) | Self::StandAlone(factor) => size * factor.count() as u64,
            Self::Ec(ec) => {
                let (chunk, data) = (u64::from(ec.chunk_bytes), u64::from(ec.data));
                let stripe = chunk * data;
                let parity_of_tail = chunk.min(size % stripe);
                let parity = size / stripe * chunk + parity_of_tail;
                size + parity * u64::from(ec.parity)
            }
        }
    }
}

impl fmt::Display for ReplicationConfig {
    /// Formats the config as, for example, `RATIS/THREE` or `EC/rs-6-3-1024k`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ratis(factor) | Self::StandAlone(factor) => {
                write!(f, "{}/{}", self.type_name(), factor.name())
            }
            Self::Ec(ec) => write!(f, "EC/{ec}"),
        }
    }
}

impl fmt::Display for Ec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let codec = match self.codec {
            EcCodec::Rs => "rs",
            EcCodec::Xor => "xor",
        };
        write!(f, "{codec}-{}-{}-{}k", self.data, self.parity, self.chunk_bytes / 1024)
    }
}

fn factor(text: &str) -> Result<ReplicationFactor, ReplicationError> {
    match text {
        "ONE" | "1" => Ok(ReplicationFactor::One),
        "THREE" | "3" => Ok(ReplicationFactor::Three),
        other => Err(ReplicationError::Factor(other.to_owned())),
    }
}

fn parse_ec(text: &str) -> Result<Ec, ReplicationError> {
    let error = || ReplicationError::Ec(text.to_owned());
    let lower = text.to_ascii_lowercase();
    let parts: Vec<&str> = lower.split('-').collect();
    let [codec, data, parity, chunk] = parts[..] else { return Err(error()) };
    let codec = match codec {
        "rs" => EcCodec::Rs,
        "xor" => EcCodec::Xor,
        _ => return Err(error()),
    };
    let (digits, unit) = match chunk.strip_suffix('k') {
        Some(digits) => (digits, 1024),
        None => (chunk, 1),
    };
    let chunk: u32 = digits.parse().map_err(|_| error())?;
    let chunk_bytes = chunk.checked_mul(unit).filter(|bytes| *bytes > 0).ok_or_else(error)?;
    let data = data.parse().ok().filter(|n| (1..=64).contains(n)).ok_or_else(error)?;
    let parity = parity.parse().ok().filter(|n| (1..=64).contains(n)).ok_or_else(error)?;
    Ok(Ec { codec, data, parity, chunk_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replications_are_read_as_the_command_line_writes_them() {
        let three = ReplicationConfig::parse("RATIS", "THREE").unwrap();
        assert_eq!(three, ReplicationConfig::DEFAULT);
        assert_eq!(three.to_string(), "RATIS/THREE");
        let ec = ReplicationConfig::parse("EC", "rs-3-2-1024k").unwrap();
        assert_eq!(ec.to_string(), "EC/rs-3-2-1024k");
        assert_eq!(ec.required_nodes(), 5);
        assert!(ReplicationConfig::parse("RATIS", "TWO").is_err());
        assert!(ReplicationConfig::parse("EC", "rs-3-2").is_err());
    }

    #[test]
    fn a_short_stripe_pays_parity_for_its_first_cell_only() {
        let ec = ReplicationConfig::parse("EC", "rs-3-2-1024k").unwrap();
        assert_eq!(ec.replicated_size(100), 300);
        assert_eq!(ec.replicated_size(3 << 20), 5 << 20);
        assert_eq!(ec.replicated_size((3 << 20) + (2 << 20)), (5 << 20) + (4 << 20));
        assert_eq!(ReplicationConfig::DEFAULT.replicated_size(7), 21);
    }
}
