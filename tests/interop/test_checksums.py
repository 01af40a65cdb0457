"""The checksums that clients print are those of the content, in both combine modes of Hadoop."""

import hashlib
import json
import zlib
from collections.abc import Sequence
from typing import Any

import pytest

from tests.harness.clusters import Clusters
from tests.interop.deployment import start_cluster
from tests.interop.shell import MIB, PARTS, Shell, connect

BLOCK_BYTES = 16 * MIB
CRC_BYTES = 16 << 10
# The cache of file systems is disabled, because a cached one keeps the settings of its first use.
MD5_MODE = "-D fs.ofs.impl.disable.cache=true -D fs.o3fs.impl.disable.cache=true -D ozone.client.checksum.combine.mode=MD5MD5CRC"
# The sizes are nothing, one byte, one CRC and a byte more, one chunk and a byte more, two blocks, and three blocks. From three blocks on, the Java
# client's buffer of block checksums has an unused rest, which it digests too.
SIZES = (0, 1, CRC_BYTES, CRC_BYTES + 1, 4 * MIB, 4 * MIB + 1, BLOCK_BYTES + 5, 2 * BLOCK_BYTES + CRC_BYTES + 1)
EMPTY = ("MD5-of-0MD5-of-0CRC32", f"{0:024x}{hashlib.md5(bytes(32)).hexdigest()}")


def crc32c_table():
    table = []
    for value in range(256):
        for _ in range(8):
            value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
        table.append(value)
    return table


CRC32C_TABLE = crc32c_table()


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC32C_TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def composite(content, name="CRC32", crc=zlib.crc32):
    """Algorithm and value of the CRC over everything."""
    return (f"COMPOSITE-{name}", f"{crc(content):08x}") if content else EMPTY


def md5_of_md5(blocks, name="CRC32", crc=zlib.crc32):
    """Algorithm and value of the MD5 of the MD5s of the CRCs, block by block."""
    if not any(blocks):
        return EMPTY
    sums = b""
    for block in blocks:
        pieces = (block[at : at + CRC_BYTES] for at in range(0, len(block), CRC_BYTES))
        sums += hashlib.md5(b"".join(crc(piece).to_bytes(4, "big") for piece in pieces)).digest()
    room = 32
    while room < len(sums):
        room *= 2
    digest = hashlib.md5(sums.ljust(room, b"\0")).hexdigest()
    return f"MD5-of-0MD5-of-{CRC_BYTES}{name}", f"{CRC_BYTES:08x}{0:016x}{digest}"


def buffered(checksum):
    """Pads an MD5 checksum as `sh key checksum` does, which shows the whole buffer that the MD5 was written to."""
    name, value = checksum
    return name, value if name.startswith("COMPOSITE") else value.ljust(64, "0")


@pytest.fixture(scope="module")
def shells(module_clusters: Clusters, pytestconfig: pytest.Config) -> list[Shell]:
    """The first client writes, and all report checksums."""
    shell = start_cluster(module_clusters, pytestconfig, pytestconfig.option.client or "java", {"ozone.scm.block.size": f"{BLOCK_BYTES // MIB}MB"})
    shell.run("sh volume create sums")
    for name, layout in (("fso", "FILE_SYSTEM_OPTIMIZED"), ("leg", "LEGACY"), ("obs", "OBJECT_STORE")):
        shell.run(f"sh bucket create sums/{name} --layout {layout}")
    return [shell, connect(module_clusters, shell.cluster, "ours")] if shell.name == "java" else [shell]


def assert_file_checksums(shells: list[Shell], uri: str, blocks: Sequence[bytes]) -> None:
    for options, expected in (("", composite(b"".join(blocks))), (MD5_MODE, md5_of_md5(blocks))):
        for shell in shells:
            assert tuple(shell.run(f"fs {options} -checksum {uri}").rstrip("\n").split("\t")[1:]) == expected, shell.name


def assert_key_checksums(shells: list[Shell], key: str, blocks: Sequence[bytes], **crc: Any) -> None:
    for options, expected in (("", composite(b"".join(blocks), **crc)), ("-c MD5MD5CRC", md5_of_md5(blocks, **crc))):
        for shell in shells:
            printed = json.loads(shell.run(f"sh key checksum {options} {key}"))
            assert (printed["algorithm"], printed["checksum"].lower()) == buffered(expected), shell.name


def random_blocks(shell: Shell, size: int) -> list[bytes]:
    """Writes the local file sumSIZE."""
    content = shell.random_file(f"sum{size}", size)
    return [content[at : at + BLOCK_BYTES] for at in range(0, size, BLOCK_BYTES)]


@pytest.mark.parametrize("size", SIZES)
def test_checksums_match_at_crc_chunk_and_block_boundaries(shells: list[Shell], size: int) -> None:
    blocks, uri = random_blocks(shells[0], size), f"ofs://{shells[0].cluster.om}/sums/fso/file{size}"
    shells[0].run(f"fs -put sum{size} {uri}")
    assert_file_checksums(shells, uri, blocks)
    assert_key_checksums(shells, f"sums/fso/file{size}", blocks)


def test_checksums_match_in_legacy_and_object_store_buckets(shells: list[Shell]) -> None:
    blocks, uri = random_blocks(shells[0], SIZES[-1]), f"o3fs://leg.sums.{shells[0].cluster.om}/file"
    shells[0].run(f"fs -put sum{SIZES[-1]} {uri}")
    assert_file_checksums(shells, uri, blocks)
    shells[0].run(f"sh key put sums/obs/key sum{SIZES[-1]} -t RATIS -r ONE")
    assert_key_checksums(shells, "sums/obs/key", blocks)


def test_checksums_match_with_crc32c(shells: list[Shell]) -> None:
    content = shells[0].random_file("castagnoli", 2 * CRC_BYTES + 7)
    shells[0].run("sh -D ozone.client.checksum.type=CRC32C key put sums/obs/castagnoli castagnoli -t RATIS -r ONE")
    assert_key_checksums(shells, "sums/obs/castagnoli", [content], name="CRC32C", crc=crc32c)


def test_checksums_match_after_a_multipart_upload(shells: list[Shell]) -> None:
    for verb in ("begin", "finish"):
        shells[0].multipart_uploads(verb, "sums", "two", "fso")
    assert_file_checksums(shells, f"ofs://{shells[0].cluster.om}/sums/fso/upload-two", PARTS)
    assert_key_checksums(shells, "sums/fso/upload-two", PARTS)
