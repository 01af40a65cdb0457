"""In the end, every replica of an object has the same bytes, and every parity cell decodes to them."""

from tests.simulation.actions.file_systems import FileSystems
from tests.simulation.actions.objects import all_objects
from tests.simulation.catalog import Feature
from tests.simulation.outcomes import Violation


class Replicas(Feature):
    """Compares the replicas with each other. `Objects` checks that their bytes are the right ones, and waits for unreadable replicas."""

    NAME, CHANCE, NEEDS, ORDER = "replicas", 0.15, ("objects", "ofs"), 20

    def verify(self) -> None:
        for bucket in (bucket for objects in all_objects(self.run) for bucket in objects.buckets):
            report = self.run.feature(FileSystems).ofs.send("compare_replicas", volume="s3v", bucket=bucket)
            self.run.log(f"the replicas of {bucket}: {report}")
            if report["differing"]:
                raise Violation("bytes: replicas differ", f"{bucket}: {report['differing']}")
            # A missing block is a real gap, because a replica that is only behind reports its BCSID instead.
            if gaps := [error for error in report["failed"] if "NO_SUCH_BLOCK" in error]:
                raise Violation("bytes: a replica lacks a block below its BCSID", f"{bucket}: {gaps}")
            if not report["reads"]:
                raise Violation("end: a replica cannot be read", f"{bucket}: {report}")
