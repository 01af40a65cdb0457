"""Commands of `hdfs dfs` over ofs:// and o3fs://, with one cluster under two service ids, and a trash."""

import pathlib
import re
import shutil

from tests.harness.apache_hdfs import Client
from tests.harness.cluster import Cluster
from tests.harness.configuration import write_site

# Each command with its exit code and a part of its output.
COMMANDS = [
    ("-mkdir -p ofs://a/vol1/fso/dfs/sub", 0, ""),
    ("-put file ofs://a/vol1/fso/dfs/one", 0, ""),
    ("-put file o3fs://leg.vol1.b/dfs/one", 1, ""),
    ("-mkdir o3fs://leg.vol1.b/dfs", 0, ""),
    ("-put file o3fs://leg.vol1.b/dfs/one", 0, ""),
    ("-ls ofs://b/vol1/fso/dfs", 0, "ofs://b/vol1/fso/dfs/one"),
    ("-ls -R o3fs://leg.vol1.a/", 0, "o3fs://leg.vol1.a/dfs/one"),
    ("-cat ofs://b/vol1/fso/dfs/one", 0, "hello"),
    ("-cat o3fs://leg.vol1.a/dfs/one", 0, "hello"),
    ("-mv ofs://a/vol1/fso/dfs/one ofs://a/vol1/fso/dfs/sub/two", 0, ""),
    ("-mv o3fs://leg.vol1.a/dfs o3fs://leg.vol1.a/moved", 0, ""),
    ("-get ofs://a/vol1/fso/dfs/sub/two back", 0, ""),
    ("-du -s ofs://a/vol1/fso/dfs", 0, "6  18"),
    ("-count ofs://a/vol1/fso/dfs", 0, "2            1                  6"),
    ("-checksum ofs://a/vol1/fso/dfs/sub/two", 0, "COMPOSITE-CRC32"),
    ("-stat %b o3fs://leg.vol1.b/moved/one", 0, "6"),
    ("-test -d o3fs://leg.vol1.b/moved", 0, ""),
    ("-rm -r ofs://a/vol1/fso/dfs/sub", 0, ""),
    ("-ls -R ofs://a/vol1/fso/.Trash", 0, "two"),
    ("-rm -r -skipTrash o3fs://leg.vol1.b/moved", 0, "Deleted o3fs://leg.vol1.b/moved"),
    ("-ls o3fs://leg.vol1.b/moved", 1, ""),
    ("-ls ofs://nowhere.invalid/", 1, ""),
]


def test_hdfs_dfs_works_with_several_service_ids(cluster: Cluster, client: Client) -> None:
    services = {
        "ozone.om.service.ids": "a,b",
        "fs.trash.interval": 10,
        "ozone.client.failover.max.attempts": 2,
        "fs.ofs.impl": "org.apache.hadoop.fs.ozone.RootedOzoneFileSystem",
        "fs.o3fs.impl": "org.apache.hadoop.fs.ozone.OzoneFileSystem",
    }
    for service in "ab":
        services |= {f"ozone.om.nodes.{service}": "om1", f"ozone.om.address.{service}.om1": cluster.om}
    write_site(client.root, services)
    shutil.copy(client.root / "ozone-site.xml", client.root / "core-site.xml")
    (client.root / "file").write_text("hello\n")
    done = client.attempt(pathlib.Path(__file__).with_name("DfsCommands.java"), given="".join(f"{line}\n" for line, _, _ in COMMANDS), seconds=600)
    answers = re.findall(r"(.*?)^= (-?\d+)\n", done.stdout, re.DOTALL | re.MULTILINE)
    assert len(answers) == len(COMMANDS), done.stderr[-2000:]
    for (line, code, text), (output, found) in zip(COMMANDS, answers):
        assert int(found) == code and text in output, f"hdfs dfs {line}\n{done.stderr[-2000:]}"
    assert (client.root / "back").read_text() == "hello\n"
