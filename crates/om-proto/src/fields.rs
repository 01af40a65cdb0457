//! Field numbers, for the hot paths that copy or inspect encoded messages without decoding them.
//!
//! A test checks each number against the descriptors of `proto/`. Messages that decode only some
//! fields are in [`crate::partial`].

macro_rules! fields {
    ($($module:ident $message:literal { $($field:ident = $number:literal),+ $(,)? })*) => {
        $(
            #[doc = concat!("Of `", $message, "`.")]
            pub mod $module {
                $(pub const $field: u32 = $number;)+
            }
        )*

        /// All listed fields, as message name, field name and number.
        pub const ALL: &[(&str, &str, u32)] = &[$($(($message, stringify!($field), $number),)+)*];
    };
}

fields! {
    om_request "OMRequest" { CMD_TYPE = 1, AGREED = 1000 }
    om_response "OMResponse" {
        CMD_TYPE = 1,
        TRACE_ID = 2,
        SUCCESS = 3,
        CREATE_KEY_RESPONSE = 31,
        LOOKUP_KEY_RESPONSE = 32,
        LIST_KEYS_RESPONSE = 35,
        COMMIT_KEY_RESPONSE = 36,
        ALLOCATE_BLOCK_RESPONSE = 37,
        GET_FILE_STATUS_RESPONSE = 70,
        CREATE_FILE_RESPONSE = 72,
        LOOKUP_FILE_RESPONSE = 73,
        LIST_STATUS_RESPONSE = 74,
        GET_KEY_INFO_RESPONSE = 111,
        LIST_KEYS_LIGHT_RESPONSE = 126,
        LIST_STATUS_LIGHT_RESPONSE = 129,
        LIST_VERSIONS_RESPONSE = 1003,
    }
    create_key_response "CreateKeyResponse" { KEY_INFO = 2 }
    create_file_response "CreateFileResponse" { KEY_INFO = 1 }
    allocate_block_response "AllocateBlockResponse" { KEY_LOCATION = 2 }
    commit_key_response "CommitKeyResponse" { RESERVED_BLOCK = 1001 }
    lookup_key_response "LookupKeyResponse" { KEY_INFO = 2 }
    get_file_status_response "GetFileStatusResponse" { STATUS = 1 }
    lookup_file_response "LookupFileResponse" { KEY_INFO = 1 }
    get_key_info_response "GetKeyInfoResponse" { KEY_INFO = 1 }
    list_keys_response "ListKeysResponse" { KEY_INFO = 2, IS_TRUNCATED = 3 }
    list_keys_light_response "ListKeysLightResponse" { BASIC_KEY_INFO = 1, IS_TRUNCATED = 2 }
    list_versions_response "ListVersionsResponse" { VERSIONS = 1000 }
    list_status_response "ListStatusResponse" { STATUSES = 1 }
    list_status_light_response "ListStatusLightResponse" { STATUSES = 1 }
    file_status "OzoneFileStatusProto" { KEY_INFO = 2, BLOCK_SIZE = 3, IS_DIRECTORY = 4 }
    file_status_light "OzoneFileStatusProtoLight" {
        VOLUME_NAME = 1,
        BUCKET_NAME = 2,
        BASIC_KEY_INFO = 3,
        BLOCK_SIZE = 4,
        IS_DIRECTORY = 5,
    }
    key_info "KeyInfo" {
        VOLUME_NAME = 1,
        BUCKET_NAME = 2,
        KEY_NAME = 3,
        DATA_SIZE = 4,
        TYPE = 5,
        FACTOR = 6,
        KEY_LOCATION_LIST = 7,
        CREATION_TIME = 8,
        MODIFICATION_TIME = 9,
        METADATA = 11,
        ACLS = 13,
        FILE_ENCRYPTION_INFO = 12,
        EC_REPLICATION_CONFIG = 17,
        IS_FILE = 19,
        OWNER_NAME = 20,
    }
    basic_key_info "BasicKeyInfo" {
        KEY_NAME = 1,
        DATA_SIZE = 2,
        CREATION_TIME = 3,
        MODIFICATION_TIME = 4,
        TYPE = 5,
        FACTOR = 6,
        EC_REPLICATION_CONFIG = 7,
        E_TAG = 8,
        OWNER_NAME = 9,
        IS_ENCRYPTED = 10,
        IS_FILE = 11,
    }
    key_location_list "KeyLocationList" { KEY_LOCATIONS = 2 }
    key_location "KeyLocation" { BLOCK_ID = 1, PIPELINE = 7 }
    bucket_info "BucketInfo" { SNAPSHOT_USED_NAMESPACE = 22 }
    directory_info "DirectoryInfo" { OWNER_NAME = 9 }
    key_value "KeyValue" { KEY = 1, VALUE = 2 }
}
