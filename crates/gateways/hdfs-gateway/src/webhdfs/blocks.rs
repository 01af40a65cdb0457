//! The block locations of a file, for planning splits. All blocks are on this gateway, through which the data pass.

use ozone_http::axum::http::request::Parts;
use serde_json::{Value, json};

use super::WebHdfsRequest;
use crate::blocks::POOL;
use crate::content::Content;
use crate::exception::Result;
use crate::namespace::{Namespace, Path};

const BLOCKS_MAX: usize = 100_000;
const RACK: &str = "/default-rack";
/// A token whose four fields are empty.
const NO_TOKEN: &str = "AAAAAA";

/// Serves `GETFILEBLOCKLOCATIONS` and `GET_BLOCK_LOCATIONS`. Hadoop up to 3.3.4 knows only the latter.
pub async fn locations(
    namespace: &Namespace,
    path: &Path,
    call: &WebHdfsRequest,
    head: &Parts,
) -> Result<Value> {
    let (file, size) = (namespace.open(path).await?, namespace.block_bytes);
    let offset = call.number("offset")?.unwrap_or(0);
    let end =
        offset.saturating_add(call.number("length")?.unwrap_or(u64::MAX).max(1)).min(file.length());
    let name = super::data::authority(head)?;
    let (host, port) = name.rsplit_once(':').unwrap_or((name, ""));
    let indexes = if offset < end { offset / size..end.div_ceil(size) } else { 0..0 };
    let (indexes, length_of) =
        (indexes.take(BLOCKS_MAX), |index: u64| size.min(file.length() - index * size));
    if call.operation == "GETFILEBLOCKLOCATIONS" {
        let blocks = indexes.map(|index| {
            json!({
                "offset": index * size, "length": length_of(index), "corrupt": false, "hosts": [host], "names": [name],
                "topologyPaths": [format!("{RACK}/{name}")], "storageTypes": ["DISK"], "cachedHosts": [],
            })
        });
        return Ok(json!({"BlockLocations": {"BlockLocation": Vec::from_iter(blocks)}}));
    }
    let (content, port) = (Content::of(&file), port.parse::<u16>().unwrap_or(0));
    let node = json!({
        "ipAddr": host, "hostName": host, "name": name, "storageID": name, "networkLocation": RACK, "adminState": "NORMAL",
        "xferPort": port, "infoPort": port, "infoSecurePort": 0, "ipcPort": 0,
    });
    let block = |index: u64| {
        let id = content.block_id(index, index * size);
        json!({
            "block": {"blockPoolId": POOL, "blockId": id, "numBytes": length_of(index), "generationStamp": 1},
            "startOffset": index * size, "isCorrupt": false, "blockToken": {"urlString": NO_TOKEN},
            "locations": [node], "cachedLocations": [], "storageTypes": ["DISK"],
        })
    };
    Ok(json!({"LocatedBlocks": {
        "fileLength": file.length(), "isUnderConstruction": file.key().is_hsynced(), "isLastBlockComplete": true,
        "locatedBlocks": Vec::from_iter(indexes.map(block)),
        "lastLocatedBlock": file.length().checked_sub(1).map(|last| block(last / size)),
    }}))
}
