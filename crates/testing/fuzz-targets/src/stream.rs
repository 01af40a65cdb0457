//! Ratis streaming: headers of packets, and answers.

use futures_util::FutureExt;
use ratis::data_stream::packet::{read_answer, read_header};

/// A header that is taken claims no more data than its packet has.
pub fn packets(data: &[u8]) {
    let mut rest = data;
    if let (Some(Ok(header)), Some(whole)) =
        (read_header(&mut rest).now_or_never(), data.first_chunk())
    {
        let header_bytes = (data.len() - rest.len() - 12) as u64;
        assert_eq!(header_bytes + header.data_length, u64::from_be_bytes(*whole));
    }
    let mut rest = data;
    while let Some(Ok(_)) = read_answer(&mut rest).now_or_never() {}
}
