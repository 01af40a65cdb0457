//! The thresholds of free space that SCM applies, and at which a datanode therefore reports at once.

/// The most space that a Raft log needs: its size limit, a segment beyond it, and room for a lagging member.
const LOG_FREE_BYTES_MIN: u64 = 128 << 20;
/// The default of `ozone.scm.datanode.ratis.volume.free-space.min`.
pub const LOG_FREE_BYTES: u64 = 1 << 30;

/// A datanode reports each change of a volume's free space at once while at most this many steps of [`step_bytes`] are left.
pub const STEPS_MAX: u64 = 16;

/// The precision with which SCM knows the free space of a volume that is filling up, in bytes.
pub fn step_bytes(capacity: u64, container_bytes: u64) -> u64 {
    container_bytes.min(capacity / STEPS_MAX).max(1)
}

/// The free bytes that a disk of Raft logs needs for a new pipeline, unless that is configured.
/// A small disk is usually shared with the data, which fill it up to the last 2 %.
pub fn log_free_bytes_min(capacity: u64) -> u64 {
    (capacity / 50).clamp(LOG_FREE_BYTES_MIN, LOG_FREE_BYTES)
}
