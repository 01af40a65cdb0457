//! Formats an entry of the OM's Raft log, and decodes what Ozonide's own operations carry in the fields of Ozone's request.

use om_proto::disks::DiskRequest;
use om_proto::inode::CallOrigin;
use prost_reflect::DynamicMessage;

use crate::{descriptors, text_format};

const PACKAGE: &str = "ozonide";
/// The label and type of each message that the field `agreed` concatenates.
const PARTS: [(&str, &str); 4] = [
    ("operation", "extended.Envelope"),
    ("leader", "om_log.Extension"),
    ("reservations", "om_log.ReservationChange"),
    ("settings", "om_log.Stamp"),
];

pub(crate) fn line(mut request: DynamicMessage) -> Result<String, prost::DecodeError> {
    let agreed = request.take_field_by_name("agreed").and_then(|it| it.as_bytes().cloned());
    let mut parts = vec![text_format::line(&request, &[])];
    let client = request.get_field_by_name("clientId");
    let client = client.as_deref().and_then(|it| it.as_str()).unwrap_or_default();
    parts.extend(CallOrigin::of(client).map(|it| format!("hdfsCall: {:032x}", it.0)));
    parts.extend(DiskRequest::of(client).map(|it| format!("diskRequest: {it:?}")));
    for (label, name) in PARTS {
        let part =
            descriptors::decode(&[PACKAGE, name].join("."), agreed.as_deref().unwrap_or_default())?;
        let text = Some(text_format::line(&part, &[])).filter(|it| !it.is_empty());
        parts.extend(text.map(|text| format!("{label} {{ {text} }}")));
    }
    Ok(parts.join(" "))
}

#[cfg(test)]
mod tests {
    use om_proto::OmRequest;
    use om_proto::extended::Extended;
    use om_proto::inode::{Action, Change};
    use prost::Message;

    use super::*;

    fn shown(request: &OmRequest) -> String {
        line(descriptors::decode("hadoop.ozone.OMRequest", &request.encode_to_vec()).unwrap())
            .unwrap()
    }

    #[test]
    fn a_call_of_an_hdfs_client_is_shown_as_such() {
        let change = Change::new("v", "b", "logs/today", Action::Truncate(7));
        let request = Extended::ChangeInode(change).into_request();
        let text = shown(&OmRequest { client_id: format!("{}c", CallOrigin(0xab)), ..request });
        let operation = r#"operation { changeInode { volume: "v" bucket: "b" path: "logs/today" truncate: 7 } }"#;
        assert!(text.ends_with(&format!("hdfsCall: {:032x} {operation}", 0xab)), "{text}");
    }
}
