//! The kind of disk that an entry of `hdds.datanode.dir` names.

use hdds_proto::hdds::StorageTypeProto;

/// Kind of disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum StorageType {
    /// Spinning, or unknown.
    #[default]
    Disk,
    /// Flash.
    Ssd,
    /// Cold.
    Archive,
    /// Memory.
    RamDisk,
    /// Elsewhere.
    Provided,
}

impl StorageType {
    /// From the word in brackets before a path, in capitals; nothing is a disk like any other.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "" | "DISK" => Some(Self::Disk),
            "SSD" => Some(Self::Ssd),
            "ARCHIVE" => Some(Self::Archive),
            "RAM_DISK" => Some(Self::RamDisk),
            "PROVIDED" => Some(Self::Provided),
            _ => None,
        }
    }
}

impl From<StorageType> for StorageTypeProto {
    fn from(storage_type: StorageType) -> Self {
        match storage_type {
            StorageType::Disk => Self::Disk,
            StorageType::Ssd => Self::Ssd,
            StorageType::Archive => Self::Archive,
            StorageType::RamDisk => Self::RamDisk,
            StorageType::Provided => Self::Provided,
        }
    }
}
