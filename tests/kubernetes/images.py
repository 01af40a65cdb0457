"""Container images in the format of `docker save`, made without an engine or a registry."""

import hashlib
import io
import json
import re
import shutil
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.deploy.podman import base_system
from tests.deploy.programs import run
from tests.harness import invariants
from tests.harness.prerequisites import REPOSITORY


def save(archive: Path, tag: str, layers: Sequence[Path], config: Mapping[str, object]) -> None:
    digests = [f"sha256:{hashlib.sha256(layer.read_bytes()).hexdigest()}" for layer in layers]
    documents = {
        "config.json": {"architecture": "amd64", "os": "linux", "config": config, "rootfs": {"type": "layers", "diff_ids": digests}},
        "manifest.json": [{"Config": "config.json", "RepoTags": [tag], "Layers": [layer.name for layer in layers]}],
    }
    with tarfile.open(archive, "w") as tar:
        for layer in layers:
            tar.add(layer, layer.name)
        for name, document in documents.items():
            entry, content = tarfile.TarInfo(name), json.dumps(document).encode()
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))


def save_pause(archive: Path, program: Path) -> None:
    run("tar", "-C", program.parent, "-cf", layer := archive.with_name("layer.tar"), program.name)
    save(archive, "localhost/pause:1", [layer], {"Entrypoint": [f"/{program.name}"], "User": "65535:65535"})


def save_ozonide(archive: Path, binary: Path, tag: str) -> None:
    """Saves an image of Ozonide that has the files, the variables and the user of deploy/container/Dockerfile."""
    root, dockerfile = archive.with_name("root"), (REPOSITORY / "deploy/container/Dockerfile").read_text()
    run("install", "-d", root / "usr/local/bin", root / "usr/lib")
    run("install", "-d", "-o", 1000, "-g", 1000, root / "data", root / "etc/hadoop", root / "var/log/hadoop")
    (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\nhadoop:x:1000:1000::/data:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\nhadoop:x:1000:\n")
    run("strip", "-o", root / "usr/local/bin/ozone", binary)
    # A development build may link RocksDB dynamically.
    for library in re.findall(r"/\S*librocksdb\S*", run("ldd", binary)):
        shutil.copy(library, root / "usr/lib")
    run("tar", "-C", root, "-cf", layer := archive.with_name("layer.tar"), ".")
    shutil.rmtree(root)
    stated = dict(re.findall(r"^(ENV|USER|WORKDIR) (.*)", dockerfile, re.MULTILINE))
    variables = ["PATH=/usr/local/bin:/usr/bin", f"{invariants.CHECK}=1", *stated["ENV"].split()]
    config = {"Env": variables, "User": stated["USER"], "WorkingDir": stated["WORKDIR"]}
    save(archive, f"docker.io/library/ozonide:{tag}", [base_system(), layer], config)
