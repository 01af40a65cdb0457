//! HDFS's checksums: of chunks in packets, and of blocks and files. The latter are computed from the data, so that they equal
//! those of the same file on HDFS and DistCp can compare them.

use crc_fast::{CrcAlgorithm, Digest as Crc};
use md5::{Digest, Md5};
use ozone_client::fs::FileHandle;

use crate::exception::Result;

/// The default of `dfs.bytes-per-checksum`.
pub const CHUNK_BYTES: u32 = 512;
/// `ChecksumTypeProto`.
pub const CRC32C: i32 = 2;

/// The checksums of consecutive chunks, as packets carry them.
pub fn of_chunks(
    algorithm: CrcAlgorithm,
    chunk_bytes: usize,
    data: &[u8],
) -> impl Iterator<Item = [u8; 4]> {
    data.chunks(chunk_bytes)
        .map(move |chunk| (crc_fast::checksum(algorithm, chunk) as u32).to_be_bytes())
}

/// The MD5 of the CRC32C of each chunk.
#[derive(Default)]
pub struct Md5OfCrcs {
    md5: Md5,
    partial: Vec<u8>,
}

impl Md5OfCrcs {
    fn add(md5: &mut Md5, chunks: &[u8]) {
        of_chunks(CrcAlgorithm::Crc32Iscsi, CHUNK_BYTES as usize, chunks)
            .for_each(|crc| md5.update(crc));
    }

    fn update(&mut self, data: &[u8]) {
        let chunk = CHUNK_BYTES as usize;
        let (fill, rest) = data.split_at(data.len().min(chunk - self.partial.len()));
        self.partial.extend_from_slice(fill);
        if self.partial.len() == chunk {
            let (whole, tail) = rest.split_at(rest.len() / chunk * chunk);
            Self::add(&mut self.md5, &self.partial);
            Self::add(&mut self.md5, whole);
            tail.clone_into(&mut self.partial);
        }
    }

    fn finish(mut self) -> [u8; 16] {
        Self::add(&mut self.md5, &self.partial);
        self.md5.finalize().into()
    }
}

/// The checksum of a block, in one of HDFS's two ways.
pub enum BlockSum {
    Md5OfCrcs(Md5OfCrcs),
    CompositeCrc(Box<Crc>),
}

impl BlockSum {
    pub fn new(is_composite: bool) -> Self {
        match is_composite {
            true => Self::CompositeCrc(Crc::new(CrcAlgorithm::Crc32Iscsi).into()),
            false => Self::Md5OfCrcs(Md5OfCrcs::default()),
        }
    }

    pub fn update(&mut self, data: &[u8]) {
        match self {
            Self::Md5OfCrcs(sum) => sum.update(data),
            Self::CompositeCrc(crc) => crc.update(data),
        }
    }

    pub fn finish(self) -> Vec<u8> {
        match self {
            Self::Md5OfCrcs(sum) => sum.finish().into(),
            Self::CompositeCrc(crc) => (crc.finalize() as u32).to_be_bytes().into(),
        }
    }
}

/// The checksums of all blocks. One reader serves them all, so that it looks up moved replicas only once.
async fn of_blocks(file: &FileHandle, block_bytes: u64) -> Result<Vec<u8>> {
    let (mut reader, mut sums) = (file.range(0, file.length()).await?, Vec::new());
    let (mut sum, mut missing) = (Md5OfCrcs::default(), block_bytes);
    while let Some(mut piece) = reader.next().await? {
        while piece.len() as u64 >= missing {
            sum.update(&piece.split_to(missing as usize));
            sums.extend(std::mem::take(&mut sum).finish());
            missing = block_bytes;
        }
        sum.update(&piece);
        missing -= piece.len() as u64;
    }
    if missing < block_bytes {
        sums.extend(sum.finish());
    }
    Ok(sums)
}

/// The algorithm's name and the serialized `MD5MD5CRC32FileChecksum`.
pub async fn of_file(file: &FileHandle, block_bytes: u64) -> Result<(String, Vec<u8>)> {
    let blocks = file.length().div_ceil(block_bytes);
    let mut sums = if blocks == 0 { Vec::new() } else { of_blocks(file, block_bytes).await? };
    // Hadoop's client hashes its whole buffer, which doubles from 32 bytes.
    sums.resize(sums.len().next_power_of_two().max(32), 0);
    let (chunk_bytes, crc) = if blocks == 0 { (0, "CRC32") } else { (CHUNK_BYTES, "CRC32C") };
    let chunks = if blocks > 1 { block_bytes / u64::from(CHUNK_BYTES) } else { 0 };
    let bytes =
        [&chunk_bytes.to_be_bytes()[..], &chunks.to_be_bytes(), &Md5::digest(sums)].concat();
    Ok((format!("MD5-of-{chunks}MD5-of-{chunk_bytes}{crc}"), bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_checksum_does_not_depend_on_how_the_data_arrives() {
        let data: Vec<u8> = (0..5000_u32).map(|n| (n * 7) as u8).collect();
        let crcs: Vec<u8> = of_chunks(CrcAlgorithm::Crc32Iscsi, 512, &data).flatten().collect();
        for piece in [1, 511, 512, 513, 1024, 5000] {
            let mut sum = Md5OfCrcs::default();
            data.chunks(piece).for_each(|piece| sum.update(piece));
            assert_eq!(sum.finish()[..], Md5::digest(&crcs)[..], "pieces of {piece}");
        }
    }
}
