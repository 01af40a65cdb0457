//! An open file.

use std::io;

/// An open file.
pub type File = Box<dyn FileHandle>;

/// The system calls on an open file. Every fallible one returns the error of the call that it is named after.
#[allow(clippy::missing_errors_doc, reason = "stated once, above")]
pub trait FileHandle: Send + Sync {
    /// Reads at an offset; returns the number of bytes, 0 at the end.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes at an offset; the file grows with zeros if need be.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Size in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Truncates or extends the file.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes content and size durable. After an error, pages that were not written count as clean: they can still be read
    /// for a while, and the next sync succeeds without them.
    fn sync_data(&self) -> io::Result<()>;
    /// As [`Self::sync_data`], with all attributes.
    fn sync_all(&self) -> io::Result<()>;
    /// Makes the whole file system durable. Reports write-back errors since this file was opened, once.
    fn sync_file_system(&self) -> io::Result<()>;
    /// Drops the clean pages of the file from the page cache, so that reads return what the disk holds.
    fn drop_cache(&self) -> io::Result<()>;

    /// The descriptor, for optimizations that only a real kernel offers.
    fn descriptor(&self) -> Option<&std::fs::File> {
        None
    }

    /// Reads until `buffer` is full or the file ends, and returns the number of bytes.
    fn read_up_to_end_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    /// Fills `buffer`, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if self.read_up_to_end_at(buffer, offset)? < buffer.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    /// The whole content.
    fn read_all(&self) -> io::Result<Vec<u8>> {
        let size = usize::try_from(self.size()?).map_err(|_| io::ErrorKind::OutOfMemory)?;
        let mut content = Vec::new();
        content.try_reserve_exact(size).map_err(|_| io::ErrorKind::OutOfMemory)?;
        content.resize(size, 0);
        self.read_exact_at(&mut content, 0).map(|()| content)
    }
}

/// Reads a file from its beginning.
pub struct Reader {
    file: File,
    offset: u64,
}

impl Reader {
    /// A reader at offset 0.
    pub fn new(file: File) -> Self {
        Self { file, offset: 0 }
    }
}

impl io::Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}
