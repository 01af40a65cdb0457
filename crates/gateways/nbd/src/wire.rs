//! The messages of the NBD protocol with fixed newstyle negotiation. All numbers are big-endian.

use bytes::{Buf, BufMut, Bytes};

pub const GREETING: &[u8; 16] = b"NBDMAGICIHAVEOPT";
pub const OPTION_MAGIC: u64 = u64::from_be_bytes(*b"IHAVEOPT");
const OPTION_REPLY_MAGIC: u64 = 0x0003_e889_0455_65a9;
const REQUEST_MAGIC: u32 = 0x2560_9513;
const SIMPLE_REPLY_MAGIC: u32 = 0x6744_6698;
const STRUCTURED_REPLY_MAGIC: u32 = 0x668e_33ef;

pub const FIXED_NEWSTYLE: u16 = 1;
pub const NO_ZEROES: u16 = 2;

/// The longest read or write, which clients assume unless they negotiate another.
pub const PAYLOAD_BYTES_MAX: u32 = 32 << 20;
pub const STRING_BYTES_MAX: usize = 4096;
pub const REQUEST_BYTES: usize = 28;

pub const ALLOCATION_CONTEXT: &str = "base:allocation";
pub const ALLOCATION_CONTEXT_ID: u32 = 1;
/// `NBD_STATE_HOLE` and `NBD_STATE_ZERO`.
const STATE_HOLE_AND_ZERO: u32 = 3;

pub mod option {
    pub const EXPORT_NAME: u32 = 1;
    pub const ABORT: u32 = 2;
    pub const LIST: u32 = 3;
    pub const STARTTLS: u32 = 5;
    pub const INFO: u32 = 6;
    pub const GO: u32 = 7;
    pub const STRUCTURED_REPLY: u32 = 8;
    pub const LIST_META_CONTEXT: u32 = 9;
    pub const SET_META_CONTEXT: u32 = 10;
}

/// The types of replies to options.
pub mod answer {
    const ERROR: u32 = 1 << 31;
    pub const ACK: u32 = 1;
    pub const SERVER: u32 = 2;
    pub const INFO: u32 = 3;
    pub const META_CONTEXT: u32 = 4;
    pub const UNSUPPORTED: u32 = ERROR + 1;
    pub const POLICY: u32 = ERROR + 2;
    pub const INVALID: u32 = ERROR + 3;
    pub const TLS_REQUIRED: u32 = ERROR + 5;
    pub const UNKNOWN: u32 = ERROR + 6;
}

pub mod command_flag {
    pub const FUA: u16 = 1;
    pub const NO_HOLE: u16 = 1 << 1;
    pub const DONT_FRAGMENT: u16 = 1 << 2;
    pub const REQUEST_ONE: u16 = 1 << 3;
    pub const FAST_ZERO: u16 = 1 << 4;
}

/// The error of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Errno {
    Permission = 1,
    Io = 5,
    Invalid = 22,
    NoSpace = 28,
}

/// A negotiation option.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientOption {
    ExportName(String),
    Abort,
    List,
    StartTls,
    Info(String),
    Go(String),
    StructuredReply,
    MetaContext { is_set: bool, export: String, queries: Vec<String> },
    Unsupported,
}

fn text(bytes: &[u8]) -> Option<String> {
    let text = str::from_utf8(bytes).ok()?;
    (text.len() <= STRING_BYTES_MAX && !text.contains('\0')).then(|| text.to_owned())
}

fn take_string(data: &mut &[u8]) -> Option<String> {
    let length = data.try_get_u32().ok()? as usize;
    text(data.split_off(..length)?)
}

impl ClientOption {
    /// `None` if the data are malformed.
    pub fn parse(code: u32, mut data: &[u8]) -> Option<Self> {
        let parsed = match code {
            option::EXPORT_NAME => return text(data).map(Self::ExportName),
            option::ABORT => return Some(Self::Abort),
            option::LIST => Self::List,
            option::STARTTLS => Self::StartTls,
            option::STRUCTURED_REPLY => Self::StructuredReply,
            option::INFO | option::GO => {
                let name = take_string(&mut data)?;
                // The same information is sent whatever is asked for.
                let requests = usize::from(data.try_get_u16().ok()?);
                data.split_off(..2 * requests)?;
                if code == option::GO { Self::Go(name) } else { Self::Info(name) }
            }
            option::LIST_META_CONTEXT | option::SET_META_CONTEXT => {
                let export = take_string(&mut data)?;
                let count = data.try_get_u32().ok()?;
                let queries = (0..count).map(|_| take_string(&mut data)).collect::<Option<_>>()?;
                Self::MetaContext { is_set: code == option::SET_META_CONTEXT, export, queries }
            }
            _ => return Some(Self::Unsupported),
        };
        data.is_empty().then_some(parsed)
    }
}

pub fn option_reply(code: u32, kind: u32, data: &[u8]) -> Vec<u8> {
    let mut reply = Vec::with_capacity(20 + data.len());
    reply.put_u64(OPTION_REPLY_MAGIC);
    reply.put_u32(code);
    reply.put_u32(kind);
    reply.put_u32(data.len() as u32);
    reply.put_slice(data);
    reply
}

/// The size and the transmission flags of an export.
pub fn export_description(size: u64, is_read_only: bool, is_structured: bool) -> Vec<u8> {
    const HAS_FLAGS: u16 = 1;
    const READ_ONLY: u16 = 1 << 1;
    const FLUSH: u16 = 1 << 2;
    const FUA: u16 = 1 << 3;
    const TRIM: u16 = 1 << 5;
    const WRITE_ZEROES: u16 = 1 << 6;
    const DONT_FRAGMENT: u16 = 1 << 7;
    const MULTI_CONN: u16 = 1 << 8;
    const FAST_ZERO: u16 = 1 << 11;
    let access =
        if is_read_only { READ_ONLY } else { FLUSH | FUA | TRIM | WRITE_ZEROES | FAST_ZERO };
    let flags = HAS_FLAGS | MULTI_CONN | access | if is_structured { DONT_FRAGMENT } else { 0 };
    [&size.to_be_bytes()[..], &flags.to_be_bytes()].concat()
}

/// The data of the two `NBD_REP_INFO` replies: the export, and its block sizes.
pub fn export_infos(description: &[u8]) -> [Vec<u8>; 2] {
    const EXPORT: u16 = 0;
    const BLOCK_SIZE: u16 = 3;
    let sizes = [1, 4096, PAYLOAD_BYTES_MAX].map(u32::to_be_bytes).concat();
    [
        [&EXPORT.to_be_bytes(), description].concat(),
        [&BLOCK_SIZE.to_be_bytes()[..], &sizes].concat(),
    ]
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Command {
    Read,
    Write,
    Disconnect,
    Flush,
    Trim,
    WriteZeroes,
    BlockStatus,
    Unknown,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Request {
    pub flags: u16,
    pub command: Command,
    pub cookie: u64,
    pub offset: u64,
    pub length: u32,
}

impl Request {
    /// `None` if the magic number is wrong: the stream is then out of step.
    pub fn parse(bytes: &[u8; REQUEST_BYTES]) -> Option<Self> {
        let mut bytes = &bytes[..];
        if bytes.get_u32() != REQUEST_MAGIC {
            return None;
        }
        let flags = bytes.get_u16();
        let command = match bytes.get_u16() {
            0 => Command::Read,
            1 => Command::Write,
            2 => Command::Disconnect,
            3 => Command::Flush,
            4 => Command::Trim,
            6 => Command::WriteZeroes,
            7 => Command::BlockStatus,
            _ => Command::Unknown,
        };
        let (cookie, offset, length) = (bytes.get_u64(), bytes.get_u64(), bytes.get_u32());
        Some(Self { flags, command, cookie, offset, length })
    }

    /// The bytes that follow it.
    pub fn payload_bytes(&self) -> u32 {
        if self.command == Command::Write { self.length } else { 0 }
    }

    pub fn has(&self, flag: u16) -> bool {
        self.flags & flag != 0
    }

    /// Why the request is invalid on any export.
    pub fn fault(&self) -> Option<&'static str> {
        use command_flag::*;
        let allowed = match self.command {
            Command::Unknown => return Some("unknown command"),
            Command::Read => DONT_FRAGMENT,
            Command::WriteZeroes => NO_HOLE | FAST_ZERO,
            Command::BlockStatus => REQUEST_ONE,
            _ => 0,
        };
        // The protocol allows FUA on every command.
        if self.has(!(allowed | FUA)) {
            return Some("invalid flags for this command");
        }
        match self.command {
            Command::Read | Command::Write if self.length > PAYLOAD_BYTES_MAX => {
                Some("a read or write must not exceed 32 MiB")
            }
            Command::BlockStatus if self.length == 0 => Some("the length must not be 0"),
            _ => None,
        }
    }
}

/// How a request has ended.
#[derive(Debug)]
pub enum Outcome {
    Done,
    Data(Bytes),
    /// Lengths, and whether each is a hole.
    Extents(Vec<(u32, bool)>),
    Failed(Errno, String),
}

/// The bytes of a reply: its head, and the data that follow it.
pub fn reply(request: &Request, outcome: Outcome, is_structured: bool) -> (Vec<u8>, Bytes) {
    const NONE: u16 = 0;
    const OFFSET_DATA: u16 = 1;
    const BLOCK_STATUS: u16 = 5;
    const ERROR: u16 = (1 << 15) + 1;
    const DONE: u16 = 1;

    let mut head = Vec::with_capacity(32);
    if !is_structured {
        head.put_u32(SIMPLE_REPLY_MAGIC);
        head.put_u32(if let Outcome::Failed(errno, _) = &outcome { *errno as u32 } else { 0 });
        head.put_u64(request.cookie);
        return (head, if let Outcome::Data(data) = outcome { data } else { Bytes::new() });
    }
    let mut fields = Vec::new();
    let (kind, data) = match outcome {
        Outcome::Data(data) if !data.is_empty() => {
            fields.put_u64(request.offset);
            (OFFSET_DATA, data)
        }
        Outcome::Done | Outcome::Data(_) => (NONE, Bytes::new()),
        Outcome::Extents(extents) => {
            fields.put_u32(ALLOCATION_CONTEXT_ID);
            for (length, is_hole) in extents {
                fields.put_u32(length);
                fields.put_u32(if is_hole { STATE_HOLE_AND_ZERO } else { 0 });
            }
            (BLOCK_STATUS, Bytes::new())
        }
        Outcome::Failed(errno, message) => {
            let message = shortened(&message);
            fields.put_u32(errno as u32);
            fields.put_u16(message.len() as u16);
            fields.put_slice(message.as_bytes());
            (ERROR, Bytes::new())
        }
    };
    head.put_u32(STRUCTURED_REPLY_MAGIC);
    head.put_u16(DONE);
    head.put_u16(kind);
    head.put_u64(request.cookie);
    head.put_u32((fields.len() + data.len()) as u32);
    head.put_slice(&fields);
    (head, data)
}

/// As much of a message as the protocol allows.
pub fn shortened(message: &str) -> &str {
    &message[..message.floor_char_boundary(STRING_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_with_wrong_lengths_is_malformed() {
        let go = b"\0\0\0\x03a/b\0\x01\0\x03";
        assert_eq!(ClientOption::parse(option::GO, go), Some(ClientOption::Go("a/b".to_owned())));
        for cut in 0..go.len() {
            assert_eq!(ClientOption::parse(option::GO, &go[..cut]), None, "{cut}");
        }
        assert_eq!(ClientOption::parse(option::GO, &[&go[..], b"x"].concat()), None);
        assert_eq!(ClientOption::parse(option::LIST, b"x"), None);
        assert_eq!(ClientOption::parse(option::EXPORT_NAME, b"\xff"), None);
        assert_eq!(
            ClientOption::parse(option::SET_META_CONTEXT, b"\0\0\0\0\xff\xff\xff\xff"),
            None
        );
        assert_eq!(ClientOption::parse(99, b"anything"), Some(ClientOption::Unsupported));
    }

    #[test]
    fn an_error_message_is_cut_at_a_character() {
        let request = Request { flags: 0, command: Command::Read, cookie: 1, offset: 0, length: 1 };
        let (head, _) = reply(&request, Outcome::Failed(Errno::Io, "€".repeat(2_000)), true);
        assert_eq!(str::from_utf8(&head[26..]).unwrap().len(), 4095);
        assert_eq!(head[24..26], 4095_u16.to_be_bytes());
    }
}
