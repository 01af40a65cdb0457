//! Generates Ozonide's own rows and additions to log entries.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    proto_build::Schemas {
        names: &["om_log", "om_rows"],
        elsewhere: &[
            (".hadoop.hdds", "::hdds_proto::hdds"),
            (".hadoop.common", "::hdds_proto::common"),
            (".hadoop.ozone", "::om_proto"),
        ],
        shared_bytes: &["om_log.MigratedRow.value", "om_rows.KeptReply"],
        boxed: &["om_log.ConversionStep.action.allocate"],
        eq: &["om_rows.BucketState"],
        ord: &["om_rows.Converted"],
        ..Default::default()
    }
    .generate()
}
