//! Hand-written field numbers against `proto/`.

use std::path::Path;

use hdds_proto::common::TokenProto;
use hdds_proto::hdds::Pipeline;
use om_proto::partial::{self, CommitResponse};
use om_proto::{CommitKeyResponse, KeyLocation, OmRequest, OmResponse, Status, Type, fields};
use prost::Message;

#[test]
fn every_field_number_is_that_of_its_descriptor() {
    let proto = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto");
    let set = protox::compile(["OmClientProtocol.proto"], [proto]).unwrap();
    for (message, constant, number) in fields::ALL {
        let messages = set.file.iter().flat_map(|file| &file.message_type);
        let of_message = messages.filter(|it| it.name() == *message).flat_map(|it| &it.field);
        let name = constant.replace('_', "");
        let named = of_message.filter(|field| field.name().eq_ignore_ascii_case(&name));
        let numbers: Vec<u32> = named.map(|field| field.number().cast_unsigned()).collect();
        assert_eq!(numbers, [*number], "{message}.{constant}");
    }
}

#[test]
fn the_type_of_a_request_is_read_from_its_first_field() {
    for kind in [Type::CreateKey, Type::ListVersions] {
        let request = OmRequest { cmd_type: kind.into(), ..OmRequest::default() };
        assert_eq!(partial::request_type(&request.encode_to_vec()), Some(kind));
    }
    for malformed in [&[][..], &[8], &[16, 31], &[8, 0xff, 0x7f]] {
        assert_eq!(partial::request_type(malformed), None);
    }
}

#[test]
fn a_rejection_is_read_from_the_first_fields_of_a_response() {
    for trace_id in [None, Some("trace:1".to_owned())] {
        for success in [None, Some(true), Some(false)] {
            let (cmd_type, trace_id) = (Type::CreateKey.into(), trace_id.clone());
            let response = OmResponse { cmd_type, trace_id, success, ..OmResponse::default() };
            assert_eq!(partial::is_rejection(&response.encode_to_vec()), success == Some(false));
        }
    }
    for malformed in [&[][..], &[0x12, 0xff], &[0x12, 9, 0x18, 0], &[0x18]] {
        assert!(!partial::is_rejection(malformed));
    }
}

#[test]
fn a_partly_decoded_commit_has_the_values_of_the_whole_response() {
    let pipeline = Pipeline { leader_id: Some("leader".into()), ..Pipeline::default() };
    let mut block = KeyLocation {
        length: 9,
        pipeline: Some(pipeline.clone()),
        token: Some(TokenProto { kind: "block".into(), ..TokenProto::default() }),
        ..KeyLocation::default()
    };
    block.block_id.container_block_id.local_id = 7;
    let committed =
        CommitKeyResponse { version_id: Some("v".into()), reserved_block: Some(block.clone()) };
    let whole = OmResponse {
        message: Some("m".into()),
        status: Status::KeyNotFound.into(),
        commit_key_response: Some(committed.into()),
        ..OmResponse::default()
    };
    let part = CommitResponse::decode(&*whole.encode_to_vec()).unwrap();
    assert_eq!((part.message, part.status), (whole.message, whole.status));
    assert_eq!(part.committed.version_id.as_deref(), Some("v"));
    let found = part.committed.reserved.unwrap();
    assert_eq!((found.id, found.length, found.token), (block.block_id, 9, block.token));
    assert_eq!(found.pipeline, pipeline.encode_to_vec());
}
