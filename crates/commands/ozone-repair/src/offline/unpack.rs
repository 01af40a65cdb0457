//! `ozone repair datanode unpack`: prepares the disks of a stopped datanode for Java Ozone.

use datanode::unpack::Unpacked;
use ozone_cli::Session;
use ozone_cli::failure::Failure;

pub(crate) fn run(session: &Session, dry_run: bool) -> Result<(), Failure> {
    let (mut containers, mut printed) = (0_u64, Ok(()));
    let verb = if dry_run { "[dry run] has" } else { "unpacked:" };
    let mut report = |Unpacked { id, blocks }| {
        containers += 1;
        let line = format!("container {id} {verb} {blocks} blocks");
        if printed.is_ok() {
            printed = session.print(&line);
        }
    };
    if dry_run {
        // Opening the container store would lock the volumes and recover them.
        ozone_debug::count_packed_blocks(&session.conf, |id, blocks| {
            report(Unpacked { id, blocks })
        })?;
    } else {
        datanode::unpack::unpack(&session.conf, report)?;
    }
    printed?;
    session.print(&format!("{containers} containers had packs"))
}
