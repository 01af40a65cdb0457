"""Keys read back as they were written: at the boundaries of chunks and blocks, with Ratis streaming, and in GDPR buckets."""

import itertools
import json
from collections.abc import Callable

import pytest

from tests.harness.clusters import Clusters
from tests.interop.shell import MIB, Shell, connect

CHUNK_BYTES = 4 * MIB


@pytest.mark.clients("java", "ours")
def test_sizes_at_chunk_and_block_boundaries_read_back(start: Callable[..., Shell], full_sizes: bool) -> None:
    block_bytes = (256 if full_sizes else 16) * MIB
    shell = start({"ozone.scm.block.size": f"{block_bytes // MIB}MB"})
    bucket = shell.create_bucket("sizes")
    for size, factor in itertools.product((0, 1, CHUNK_BYTES, CHUNK_BYTES + 1, block_bytes, block_bytes + 1), ("ONE", "THREE")):
        key, content = f"{bucket}/{factor.lower()}-{size}", shell.random_file(f"bytes{size}", size)
        shell.run(f"sh key put {key} bytes{size} -t RATIS -r {factor}")
        shell.assert_content(key, content)
        assert shell.run(f"sh key info {key}").count('"localID"') == -(-size // block_bytes), key


def test_streamed_keys_read_back(start: Callable[..., Shell]) -> None:
    """In pipeline mode the data pass along a chain of datanodes; otherwise the first sends them to both others."""
    shell = start({"hdds.container.ratis.datastream.enabled": "true", "ozone.scm.block.size": "32MB"})
    shell.run("sh volume create streams")
    shell.run("sh bucket create streams/keys")
    for size, factor, is_chain in ((5 * MIB + 1, "ONE", "true"), (16 * MIB, "THREE", "false"), (70 * MIB + 3, "THREE", "true")):
        name = f"streamed-{size}"
        content = shell.random_file(name, size)
        options = f"-D ozone.client.datastream.pipeline.mode={is_chain} --verbose"
        assert "API: streaming" in shell.run(f"sh {options} key put --stream -t RATIS -r {factor} streams/keys/{name} {name}")
        shell.assert_content(f"streams/keys/{name}", content)


def test_each_client_decrypts_the_gdpr_keys_of_the_other(clusters: Clusters, shell: Shell) -> None:
    ours = connect(clusters, shell.cluster, "ours")
    shell.run("sh volume create gdpr")
    shell.run("sh bucket create gdpr/keys --layout OBJECT_STORE --enforcegdpr")
    for size in (0, 1, 15, 16, 5 * MIB + 3):
        content = shell.random_file(f"source{size}", size)
        for name, writer, reader in (("java", shell, ours), ("ours", ours, shell)):
            writer.run(f"sh key put gdpr/keys/{name}{size} source{size} -t RATIS -r ONE")
            reader.assert_content(f"gdpr/keys/{name}{size}", content)
    for reader in (shell, ours):
        info = json.loads(reader.run("sh key info gdpr/keys/ours1"))
        # The secret is hidden, and the size is that of the ciphertext.
        assert (info["metadata"], info["dataSize"]) == ({"gdprEnabled": "true"}, 16), reader.name
