"""The recorded directories of Java clusters in golden/clusters.

Their configurations have fixed ports, so a test that starts on them needs `private_namespaces`."""

import hashlib
import pathlib
import re
import tarfile

from tests.harness.prerequisites import REPOSITORY

RECORDINGS = REPOSITORY / "golden/clusters"
CHECKSUM = re.compile(r"checksum: [0-9a-f]{64}")
# This is how SnakeYAML prints the 64 NULs that replace a container file's checksum while it is computed.
BLANK_CHECKSUM = "checksum: !!binary |-\n  " + "A" * 86 + "=="


def unpack(name: str, root: pathlib.Path) -> list[list[str]]:
    """Lays out `conf/` and `data/` as `Separate` does. Returns the words of each line of what the Java client saw."""
    with tarfile.open(RECORDINGS / f"{name}.tar.xz") as tar:
        tar.extractall(root, filter="tar")
    for path in [*root.rglob("*.container"), *root.rglob("ozone-site.xml")]:
        text = path.read_text().replace("@DIR@", str(root))
        if path.suffix == ".container":
            digest = hashlib.sha256(hashlib.sha256(CHECKSUM.sub(BLANK_CHECKSUM, text).encode()).digest())
            text = CHECKSUM.sub(f"checksum: {digest.hexdigest()}", text)
        path.write_text(text)
    return [line.split() for line in (RECORDINGS / f"{name}.txt").read_text().splitlines()]


def digests(rows: list[list[str]]) -> dict[str, str]:
    """The start of the SHA-256 of each key, also of those in snapshots."""
    return {row[1]: row[-1] for row in rows if row[0] in ("S", "K") and re.fullmatch("[0-9a-f]{12}", row[-1])}
