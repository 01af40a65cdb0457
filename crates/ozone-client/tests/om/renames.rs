//! Renames to an exact name, beside other writers of that name.

use super::*;

#[tokio::test]
async fn only_a_rename_with_overwrite_is_repeated_if_its_target_has_just_appeared() {
    for (overwrite, expected, calls) in
        [(true, None, 2), (false, Some(Status::KeyAlreadyExists), 1)]
    {
        let (fake, server) = om(|_, nth| {
            let status = if nth == 1 { Status::KeyAlreadyExists } else { Status::Ok };
            Ok(OmResponse { status: status.into(), ..ok(Type::RenameKey) })
        })
        .await;
        let moved = client(&[&server]).move_key("vol", "buck", ("new", "report"), overwrite).await;
        assert_eq!(moved.err().map(|error| error.status().unwrap()), expected);
        assert_eq!(fake.calls.lock().len(), calls);
    }
}
