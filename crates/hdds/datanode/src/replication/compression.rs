//! The compression of replica archives in transit (`CopyContainerCompression`).

use std::io::{self, BufReader, Read, Write};

use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use hdds_proto::datanode::CopyContainerCompressProto as Wire;

/// The codec with which a replica's archive is compressed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Compression {
    /// The archive is sent uncompressed.
    #[default]
    None,
    /// Gzip, which compresses well but slowly.
    Gzip,
    /// The LZ4 frame format, which is fast.
    Lz4,
    /// The Snappy frame format, which is fast.
    Snappy,
    /// Zstandard, which compresses well and fast.
    Zstandard,
}

impl Compression {
    /// The accepted codec names, for configuration error messages.
    pub const NAMES: &str = "NO_COMPRESSION, GZIP, LZ4, SNAPPY or ZSTD";

    /// Parses a configured codec name, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name.trim().to_ascii_uppercase().as_str() {
            "NO_COMPRESSION" => Self::None,
            "GZIP" => Self::Gzip,
            "LZ4" => Self::Lz4,
            "SNAPPY" => Self::Snappy,
            "ZSTD" => Self::Zstandard,
            _ => return None,
        })
    }

    /// Decodes the codec field of a request. An absent field means no compression, and an unknown
    /// value returns `None`.
    pub fn from_wire(number: Option<i32>) -> Option<Self> {
        let Some(number) = number else { return Some(Self::None) };
        Some(match Wire::try_from(number).ok()? {
            Wire::NoCompression => Self::None,
            Wire::Gzip => Self::Gzip,
            Wire::Lz4 => Self::Lz4,
            Wire::Snappy => Self::Snappy,
            Wire::Zstd => Self::Zstandard,
        })
    }

    /// Returns the codec's protobuf enum value.
    pub fn to_wire(self) -> i32 {
        let wire = match self {
            Self::None => Wire::NoCompression,
            Self::Gzip => Wire::Gzip,
            Self::Lz4 => Wire::Lz4,
            Self::Snappy => Wire::Snappy,
            Self::Zstandard => Wire::Zstd,
        };
        wire.into()
    }

    /// Calls `pack` with a writer that compresses into `out`.
    ///
    /// # Errors
    /// `pack` or writing to `out` failed.
    pub fn pack<E: From<io::Error>>(
        self,
        mut out: impl Write + Send,
        pack: impl FnOnce(&mut dyn Write) -> Result<(), E> + Send,
    ) -> Result<(), E> {
        match self {
            Self::None => pack(&mut out)?,
            Self::Gzip => {
                let mut packed = GzEncoder::new(&mut out, flate2::Compression::fast());
                pack(&mut packed)?;
                packed.finish()?;
            }
            Self::Lz4 => {
                let mut packed = lz4_flex::frame::FrameEncoder::new(&mut out);
                pack(&mut packed)?;
                packed.finish().map_err(io::Error::from)?;
            }
            Self::Snappy => {
                let mut packed = snap::write::FrameEncoder::new(&mut out);
                pack(&mut packed)?;
                packed.flush()?;
            }
            Self::Zstandard => {
                // The encoder pulls its input from a reader, so the archive reaches it through a
                // pipe.
                let (plain, mut end) = io::pipe()?;
                std::thread::scope(|scope| {
                    let compressing = scope.spawn(|| {
                        let level = ruzstd::encoding::CompressionLevel::Fastest;
                        ruzstd::encoding::compress(BufReader::new(plain), &mut out, level);
                    });
                    let packed = pack(&mut end);
                    drop(end);
                    let done = compressing.join();
                    packed?;
                    done.map_err(|_| io::Error::other("failed to compress the container archive"))?;
                    Ok::<_, E>(())
                })?;
            }
        }
        Ok(out.flush()?)
    }

    /// Returns a reader that decompresses `packed`.
    ///
    /// # Errors
    /// The stream's header is invalid.
    pub fn unpack(self, packed: impl Read + Send + 'static) -> io::Result<Box<dyn Read + Send>> {
        Ok(match self {
            Self::None => Box::new(packed),
            Self::Gzip => Box::new(MultiGzDecoder::new(packed)),
            Self::Lz4 => Box::new(lz4_flex::frame::FrameDecoder::new(packed)),
            Self::Snappy => Box::new(snap::read::FrameDecoder::new(packed)),
            Self::Zstandard => {
                let decoder = ruzstd::decoding::StreamingDecoder::new(packed);
                Box::new(decoder.map_err(|error| io::Error::other(error.to_string()))?)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    #[test]
    fn whatever_is_packed_is_unpacked_again() {
        let data: Vec<u8> = (0..3_000_000_u32).flat_map(|n| (n / 7).to_be_bytes()).collect();
        for name in ["NO_COMPRESSION", "gzip", "LZ4", "SNAPPY", " zstd "] {
            let kind = Compression::from_name(name).unwrap();
            assert_eq!(Compression::from_wire(Some(kind.to_wire())), Some(kind));
            let mut packed = Vec::new();
            kind.pack::<io::Error>(&mut packed, |out| out.write_all(&data)).unwrap();
            assert_eq!(packed.len() < data.len(), kind != Compression::None, "{kind:?}");
            let mut again = Vec::new();
            kind.unpack(Cursor::new(packed)).unwrap().read_to_end(&mut again).unwrap();
            assert!(again == data, "{kind:?}");
        }
        assert_eq!(Compression::from_wire(None), Some(Compression::None));
        assert_eq!((Compression::from_wire(Some(9)), Compression::from_name("XZ")), (None, None));
    }
}
