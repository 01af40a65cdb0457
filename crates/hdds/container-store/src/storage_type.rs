//! The kind of disk that an entry of `hdds.datanode.dir` names.

use hdds_proto::hdds::StorageTypeProto;

/// The storage medium of a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum StorageType {
    /// A hard disk, or a volume without a configured type.
    #[default]
    Disk,
    /// A solid-state drive.
    Ssd,
    /// Archival storage for cold data.
    Archive,
    /// A file system in memory.
    RamDisk,
    /// Storage provided by an external system.
    Provided,
}

impl StorageType {
    /// Parses the upper-case name in brackets before a path. An empty name means DISK.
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
