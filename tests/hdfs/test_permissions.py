"""The guards of a cluster that is set up by "Move from HDFS", through every interface. Only the gateways know the root bucket."""

import concurrent.futures
import json
import os
import pathlib
import re
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Mapping

import pytest

from tests.harness import sigv4
from tests.harness.apache_hdfs import USERS, Client, defined, write_hadoop_site
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.ozonide_hdfs import HSYNC, start_gateway
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.restorable import Restorable

LINK, SUPERUSER = "prod", "admin"
ROOT = {"ozonide.hdfs.root": BUCKET}
GUARDS = {"fs.protected.directories": "/warehouse,/apps/hive,/empty", "fs.permissions.umask-mode": "027"}
WRITER = """
import hdfs_native, sys
client = hdfs_native.Client(sys.argv[1])
with client.create(sys.argv[2]) as file:
    file.write(b"first")
    print("open", flush=True)
    sys.stdin.read()
    file.write(b" second")
"""


class Site(Restorable):
    def begin(self, datanodes: int = 3) -> None:
        super().begin(datanodes)
        self.admin.run("sh", "bucket", "permissions", "enable", BUCKET)
        self.admin.run("sh", "bucket", "link", BUCKET, f"/s3v/{LINK}")
        self.namenode = start_gateway(self, "hdfs", ROOT)
        port = free_ports(3)
        self.webhdfs, self.s3_address, pages = (f"{HOST}:{port + it}" for it in range(3))
        self.serve("httpfs", self.webhdfs, ROOT | {"ozonide.httpfs.http-address": self.webhdfs})
        self.serve("s3g", self.s3_address, {"ozone.s3g.http-address": self.s3_address, "ozone.s3g.webadmin.http-address": pages})

    def serve(self, daemon: str, address: str, settings: Mapping[str, object], name: str = "") -> None:
        name = name or daemon
        self.wait_for(name, lambda: listens(address), self.spawn(name, "--config", str(self.conf), *defined(settings), daemon))

    def web(self, user: str, method: str, path: str, query: str, body: bytes | None = None, address: str = "") -> tuple[int, bytes]:
        url = f"http://{address or self.webhdfs}/webhdfs/v1{path}?op={query}&user.name={user}"
        request = urllib.request.Request(url, body, {"Content-Type": "application/octet-stream"}, method=method)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
                return response.status, response.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()

    def change(self, path: str, query: str, body: bytes | None = None, user: str = SUPERUSER) -> None:
        status, text = self.web(user, "PUT", path, query, body)
        assert status < 300, text

    def team_file(self, path: str) -> None:
        """Creates a file of Alice, which Carol may write and Bob may not read."""
        directory = path.rpartition("/")[0]
        self.change(directory, "MKDIRS&permission=775")
        self.change(directory, "SETOWNER&owner=alice&group=hr")
        self.change(path, "CREATE&data=true&permission=660", b"payroll", "alice")
        self.change(path, "MODIFYACLENTRIES&aclspec=user:dave:r--,group::rw-", user="alice")
        self.change(path, "SETXATTR&xattr.name=user.origin&xattr.value=hr&flag=CREATE", user="alice")

    def permission(self, path: str) -> str:
        status, text = self.web(SUPERUSER, "GET", path, "GETACLSTATUS")
        assert status == 200, text
        acl = json.loads(text)["AclStatus"]
        return " ".join([f"{acl['owner']}:{acl['group']}", acl["permission"], *acl["entries"]])

    def s3(self, user: str, method: str, path: str, body: bytes = b"", **headers: str) -> tuple[int, bytes]:
        named = {f"x-amz-{name.replace('_', '-')}": value for name, value in headers.items()}
        return sigv4.request(self.s3_address, method, f"/{LINK}{path}", user, "any", body, headers=named)

    def as_user(self, user: str, *words: object) -> subprocess.CompletedProcess[str]:
        command = [self.binary, "--config", self.conf, *map(str, words)]
        return subprocess.run(command, env=os.environ | {"HADOOP_USER_NAME": user}, capture_output=True, text=True, timeout=120, check=False)


@pytest.fixture(scope="class")
def site(class_clusters: Clusters, request: pytest.FixtureRequest) -> Site:
    site = class_clusters.add(Site(class_clusters.options, 3, HSYNC | USERS))
    for name, settings in getattr(request.cls, "SETTINGS", {}).items():
        site.configure(name, settings)
    site.begin()
    return site


def shell(client: Client, user: str, *words: object) -> subprocess.CompletedProcess[str]:
    return client.attempt("org.apache.hadoop.fs.FsShell", *words, env=os.environ | {"HADOOP_USER_NAME": user})


class TestOverwrites:
    KEPT = "alice:hr 660 user:dave:r-- group::rw-"

    @pytest.mark.parametrize("how", ["storage-class", "metadata", "parts", "put", "sh", "fs"])
    def test_a_colleague_neither_takes_nor_publishes_a_file(self, site: Site, how: str) -> None:
        site.team_file(path := f"/{how}/pay")
        assert site.permission(path) == self.KEPT
        (local := site.root / "pay").write_bytes(b"payroll")
        source = {"copy_source": f"/{LINK}{path}"}
        if how in ("sh", "fs"):
            words = ["sh", "key", "put", f"{BUCKET}{path}", local] if how == "sh" else ["fs", "-put", "-f", local, f"{BUCKET}{path}"]
            assert (done := site.as_user("carol", *words)).returncode == 0, done.stderr
        elif how == "parts":
            upload = re.findall(r"<UploadId>(.*?)<", site.s3("carol", "POST", f"{path}?uploads")[1].decode())[0]
            etag = re.findall(r"<ETag>(.*?)<", site.s3("carol", "PUT", f"{path}?partNumber=1&uploadId={upload}", **source)[1].decode())[0]
            parts = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
            assert b"<CompleteMultipartUploadResult" in site.s3("carol", "POST", f"{path}?uploadId={upload}", parts.encode())[1]
        else:
            edits = {"storage-class": {"storage_class": "REDUCED_REDUNDANCY"}, "metadata": {"metadata_directive": "REPLACE"}}
            status, text = site.s3("carol", "PUT", path, b"payroll") if how == "put" else site.s3("carol", "PUT", path, **source, **edits[how])
            assert status == 200, text
        assert site.permission(path) == self.KEPT
        assert b"user.origin" in site.web("alice", "GET", path, "LISTXATTRS")[1]
        assert [site.web(user, "GET", path, "OPEN")[0] for user in ("alice", "carol", "bob")] == [200, 200, 403]
        site.change(path, "SETPERMISSION&permission=600", user="alice")

    def test_a_file_that_is_open_is_not_copied_onto_itself(self, site: Site, python: pathlib.Path) -> None:
        site.change("/logs", "MKDIRS&permission=777")
        path, source = "/logs/today", {"copy_source": f"/{LINK}/logs/today"}
        command = ["timeout", "90", python, "-c", WRITER, f"hdfs://{site.namenode}", path]
        env = os.environ | {"HADOOP_USER_NAME": "alice"}
        with subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as writer:
            assert writer.stdout and writer.stdout.readline() == "open\n"
            upload = re.findall(r"<UploadId>(.*?)<", site.s3("alice", "POST", f"{path}?uploads")[1].decode())[0]
            copies = [
                site.s3("alice", "PUT", f"{path}?partNumber=1&uploadId={upload}", **source),
                site.s3("alice", "PUT", path, **source, metadata_directive="REPLACE"),
            ]
        assert all(status == 400 and b"open for writing" in text for status, text in copies), copies
        assert (writer.returncode, site.web("alice", "GET", path, "OPEN")) == (0, (200, b"first second"))

    def test_a_multipart_copy_onto_itself_undoes_no_append(self, site: Site) -> None:
        site.team_file(path := "/multipart/pay")
        upload = re.findall(r"<UploadId>(.*?)<", site.s3("alice", "POST", f"{path}?uploads")[1].decode())[0]

        def copy_part() -> bytes:
            text = site.s3("alice", "PUT", f"{path}?partNumber=1&uploadId={upload}", copy_source=f"/{LINK}{path}")[1].decode()
            [etag] = re.findall(r"<ETag>(.*?)<", text)
            return f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>".encode()

        outdated = copy_part()
        assert site.web("alice", "POST", path, "APPEND&data=true", b" and bonus")[0] == 200
        status, text = site.s3("alice", "POST", f"{path}?uploadId={upload}", outdated)
        assert site.web("alice", "GET", path, "OPEN")[1] == b"payroll and bonus"
        assert status == 400 and b"InvalidPart" in text, text
        assert b"<CompleteMultipartUploadResult" in site.s3("alice", "POST", f"{path}?uploadId={upload}", copy_part())[1]
        assert site.web("alice", "GET", path, "OPEN")[1] == b"payroll and bonus"

    @pytest.mark.parametrize("attempt", ["first", "second"])
    def test_a_copy_of_an_uploaded_object_onto_itself_undoes_no_append(self, site: Site, attempt: str) -> None:
        """The object has no mode, since its bucket enforces none. The append is acknowledged while the copy runs, unless the copy is fast."""
        site.admin.run("sh", "bucket", "create", f"/s3v/{attempt}", "--layout", "FILE_SYSTEM_OPTIMIZED")
        address, path = f"{HOST}:{free_ports(1)}", f"/{attempt}/log"
        site.serve("httpfs", address, {"ozonide.hdfs.root": f"/s3v/{attempt}", "ozonide.httpfs.http-address": address}, f"{attempt}-httpfs")
        data = bytes(48 << 20)
        assert sigv4.request(site.s3_address, "PUT", path, "alice", "any", data)[0] == 200
        headers = {"x-amz-copy-source": path, "x-amz-checksum-algorithm": "SHA256"}

        def await_open_key(copy: concurrent.futures.Future, other_than: set[str]) -> set[str]:
            while not copy.done():
                listed = site.admin.run("admin", "om", "list-open-files", "--prefix", f"/s3v/{attempt}")
                if clients := set(re.findall(r"^(\d+)\s.*log", listed, re.MULTILINE)) - other_than:
                    return clients
                time.sleep(0.01)
            return set()

        with concurrent.futures.ThreadPoolExecutor() as pool:
            copy = pool.submit(sigv4.request, site.s3_address, "PUT", path, "alice", "any", headers=headers)
            first = await_open_key(copy, set())
            if attempt == "second":
                tags = b"<Tagging><TagSet><Tag><Key>state</Key><Value>new</Value></Tag></TagSet></Tagging>"
                assert sigv4.request(site.s3_address, "PUT", f"{path}?tagging", "alice", "any", tags)[0] == 200
                await_open_key(copy, first)
            assert site.web("alice", "POST", "/log", "APPEND&data=true", b"tail", address)[0] == 200
        assert sigv4.request(site.s3_address, "GET", path, "alice", "any", headers={"range": f"bytes={len(data) - 1}-"})[1] == b"\0tail"

    def test_javas_forced_put_keeps_the_permissions(self, site: Site, client: Client) -> None:
        client.add_ozone_jars()
        site.team_file(path := "/java/pay")
        (local := site.root / "pay").write_bytes(b"new")
        assert (done := shell(client, "alice", "-put", "-f", local, f"ofs://{site.om}{BUCKET}{path}")).returncode == 0, done.stderr
        assert (site.permission(path), site.web("alice", "GET", path, "OPEN")[1]) == (self.KEPT, b"new")

    def test_a_copy_takes_nothing_from_the_temporary_file_of_an_interrupted_one(self, site: Site) -> None:
        site.change("/shared", "MKDIRS&permission=777")
        site.change("/shared/pay._COPYING_", "CREATE&data=true&permission=666", b"left", "bob")
        (local := site.root / "pay").write_bytes(b"payroll")
        done = site.as_user("alice", "-Dfs.permissions.umask-mode=077", "fs", "-put", local, f"{BUCKET}/shared/pay")
        assert done.returncode == 0, done.stderr
        assert (site.permission("/shared/pay"), site.web("bob", "GET", "/shared/pay", "OPEN")[0]) == ("alice:supergroup 600", 403)

    def test_s3_takes_no_file_with_a_temporary_name_from_its_owner(self, site: Site) -> None:
        site.team_file(path := "/temporary/pay._COPYING_")
        site.change("/temporary/pay", "CREATE&data=true&permission=644", b"old", "alice")
        assert site.s3("carol", "PUT", path, copy_source=f"/{LINK}{path}", metadata_directive="REPLACE")[0] == 200
        assert site.permission(path) == self.KEPT

    def test_ozone_sh_follows_its_umask(self, site: Site) -> None:
        site.team_file("/keys/pay")
        (tree := site.root / "keys").mkdir()
        (tree / "small").write_bytes(b"new")
        for words in (
            ["put", f"{BUCKET}/keys/dir/put", tree / "small"],
            ["put", "-R", f"{BUCKET}/keys/tree", tree],
            ["cp", BUCKET, "keys/pay", "keys/copy"],
        ):
            assert (done := site.as_user("alice", "-Dfs.permissions.umask-mode=077", "sh", "key", *words)).returncode == 0, done.stderr
        assert {site.permission(f"/keys/{it}") for it in ("dir", "tree")} == {"alice:hr 700"}
        assert {site.permission(f"/keys/{it}") for it in ("dir/put", "tree/small", "copy")} == {"alice:hr 600"}

    def test_ozone_fs_follows_its_umask_for_new_entries_only(self, site: Site) -> None:
        site.team_file(old := "/umask/pay")
        (tree := site.root / "tree/inner").mkdir(parents=True)
        for name, size in (("small", 10), ("large", 5_000_000)):
            (tree / name).write_bytes(bytes(size))
        for words in (
            ["-put", tree.parent, f"{BUCKET}/umask"],
            ["-mkdir", "-p", f"{BUCKET}/umask/a/b"],
            ["-touchz", f"{BUCKET}/umask/empty"],
            ["-put", "-f", tree / "small", f"{BUCKET}{old}"],
        ):
            assert (done := site.as_user("alice", "-Dfs.permissions.umask-mode=077", "fs", *words)).returncode == 0, done.stderr
        assert {site.permission(f"/umask/{it}") for it in ("tree", "tree/inner", "a", "a/b")} == {"alice:hr 700"}
        assert {site.permission(f"/umask/{it}") for it in ("tree/inner/small", "tree/inner/large", "empty")} == {"alice:hr 600"}
        assert site.permission(old) == self.KEPT
        assert "Inode.umask" not in site.admin.run("sh", "key", "info", f"{BUCKET}/umask/empty")
        assert "fs.permissions.umask-mode" in site.as_user("alice", "-Dfs.permissions.umask-mode=9", "fs", "-ls", BUCKET).stderr


class TestSiteGuards:
    SETTINGS = {"om1": GUARDS, "client": GUARDS}

    def test_the_umask_of_the_site_applies_to_clients_without_modes(self, site: Site, client: Client) -> None:
        client.add_ozone_jars()
        site.team_file("/new/pay")
        (local := site.root / "file").write_bytes(b"new")
        assert site.s3("alice", "PUT", "/new/dir/s3", b"new")[0] == 200
        site.change("/new/web", "CREATE&data=true", b"new", "alice")
        assert (done := shell(client, "alice", "-put", local, f"ofs://{site.om}{BUCKET}/new/java")).returncode == 0, done.stderr
        found = [site.permission(f"/new/{it}") for it in ("dir", "dir/s3", "web", "java")]
        assert found == ["alice:hr 750", *["alice:hr 640"] * 3]

    def test_no_interface_deletes_or_renames_a_protected_directory(self, site: Site, client: Client) -> None:
        client.add_ozone_jars()
        site.admin.run("sh", "snapshot", "create", BUCKET, "before")
        for path in ("/warehouse/table/part", "/warehouse/other/part", "/apps/hive/jar"):
            site.change(path, "CREATE&data=true", b"data")
        site.change("/empty", "MKDIRS")
        hdfs, ofs, own = f"hdfs://{site.namenode}", f"ofs://{site.om}{BUCKET}", "non-empty protected directory"
        errors = {
            "hdfs rm": shell(client, SUPERUSER, "-rm", "-r", "-skipTrash", f"{hdfs}/warehouse").stderr,
            "java ofs rm": shell(client, SUPERUSER, "-rm", "-r", "-skipTrash", f"{ofs}/warehouse").stderr,
            "web rename": site.web(SUPERUSER, "PUT", "/warehouse", "RENAME&destination=/moved")[1].decode(),
            "web rename2": site.web(SUPERUSER, "PUT", "/warehouse", "RENAME&destination=/moved&renameoptions=OVERWRITE")[1].decode(),
            "fs rm": site.admin.attempt("fs", "-rm", "-r", "-skipTrash", f"/s3v/{LINK}/warehouse").stderr,
            "fs trash": site.admin.attempt("-Dfs.trash.interval=60", "fs", "-rm", "-r", f"{BUCKET}/warehouse").stderr,
            "fs mv": site.admin.attempt("fs", "-mv", f"{BUCKET}/warehouse", f"{BUCKET}/moved").stderr,
            "sh rename": site.admin.attempt("sh", "key", "rename", BUCKET, "warehouse", "moved").stderr,
        }
        assert not {how: text for how, text in errors.items() if own not in text}
        above = {
            "web rm": site.web(SUPERUSER, "DELETE", "/apps", "DELETE&recursive=true")[1].decode(),
            "restore": site.admin.attempt("sh", "snapshot", "restore", BUCKET, "before", "--delete").stderr,
        }
        site.admin.run("sh", "snapshot", "delete", BUCKET, "before")
        site.change("/a-first", "CREATE&data=true", b"data")
        above["bucket"] = site.admin.attempt("sh", "bucket", "delete", "-r", "-y", BUCKET).stderr
        above["fs bucket"] = site.admin.attempt("fs", "-rm", "-r", "-skipTrash", BUCKET).stderr
        assert not {how: text for how, text in above.items() if "non-empty protected" not in text}
        assert {site.web(SUPERUSER, "GET", it, "OPEN") for it in ("/warehouse/table/part", "/apps/hive/jar", "/a-first")} == {(200, b"data")}
        for path in ("/warehouse/other", "/empty"):
            assert json.loads(site.web(SUPERUSER, "DELETE", path, "DELETE&recursive=true")[1])["boolean"], path

    def test_guards_that_work_are_no_problem(self, site: Site) -> None:
        assert not [it for it in site.status()["problems"] if "not enforced" in it["message"]]


class TestGuardsWithoutEffect:
    SETTINGS = {
        "om1": {"dfs.namenode.fs-limits.max-directory-items": 1000, "dfs.namenode.fs-limits.max-xattr-size": 16384},
        "dn2": {"hdds.datanode.failed.data.volumes.tolerated": 1},
        "client": {"fs.protected.directories": "/warehouse"},
    }

    def test_they_are_named_at_the_start_and_in_the_status(self, site: Site) -> None:
        site.down("httpfs")
        write_hadoop_site(site.root / "extra", "httpfs-site.xml", {"httpfs.authentication.token.validity": "60"})
        (site.root / "extra/httpfs-site.xml").rename(site.conf / "httpfs-site.xml")
        site.serve("httpfs", site.webhdfs, {"ozonide.httpfs.http-address": site.webhdfs})
        expected = {
            "dfs.namenode.fs-limits.max-directory-items": ("om1", "Ozone Manager"),
            "hdds.datanode.failed.data.volumes.tolerated": ("dn2", "datanode"),
            "fs.protected.directories": ("hdfs", "HDFS gateway"),
            "httpfs.authentication.token.validity": ("httpfs", "HttpFS gateway"),
        }
        assert not [key for key, (daemon, _) in expected.items() if key not in site.log(daemon)]

        def named() -> dict[str, str]:
            return {it["message"].split()[0]: it["subject"] for it in site.status()["problems"] if "not enforced" in it["message"]}

        site.until("the status names them", lambda: named().keys() == expected.keys(), named)
        assert not [key for key, subject in named().items() if not subject.startswith(expected[key][1])]
