//! Variable-length integers and length-prefixed byte strings in Hadoop's `WritableUtils` encoding,
//! used to send and store tokens.

/// `writeVInt` of a length: one byte up to 127, else 144 less the count of bytes that follow.
pub fn put_length(out: &mut Vec<u8>, length: usize) {
    if length <= 127 {
        out.push(length as u8);
        return;
    }
    let value = length as u64;
    let bytes = value.to_be_bytes();
    let skip = (value.leading_zeros() / 8) as usize;
    out.push((144 - (bytes.len() - skip)) as u8);
    out.extend_from_slice(&bytes[skip..]);
}

/// Appends `part`, prefixed with its length.
pub fn put_part(out: &mut Vec<u8>, part: &[u8]) {
    put_length(out, part.len());
    out.extend_from_slice(part);
}

/// Reads what [`put_length`] wrote.
pub fn take_length(bytes: &mut &[u8]) -> Option<usize> {
    let (first, rest) = bytes.split_first()?;
    *bytes = rest;
    match *first {
        0..=127 => Some(usize::from(*first)),
        136..=143 => {
            let (length, rest) = bytes.split_at_checked(usize::from(144 - *first))?;
            *bytes = rest;
            let value = length.iter().fold(0_u64, |value, byte| value << 8 | u64::from(*byte));
            usize::try_from(value).ok()
        }
        _ => None,
    }
}

/// Reads what [`put_part`] wrote.
pub fn take_part<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_length(bytes)?;
    let (part, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_the_bytes_that_hadoop_gives_them() {
        for (number, bytes) in [
            (0, &[0_u8][..]),
            (127, &[127]),
            (128, &[0x8f, 128]),
            (255, &[0x8f, 255]),
            (256, &[0x8e, 1, 0]),
            (70_000, &[0x8d, 1, 0x11, 0x70]),
        ] {
            let mut found = Vec::new();
            put_length(&mut found, number);
            assert_eq!(found, bytes, "{number}");
            assert_eq!(take_length(&mut &found[..]), Some(number));
        }
    }
}
