"""A local cluster with the settings under which the archives were made."""

import getpass
import pathlib
import re
import tarfile
import urllib.request

from tests.harness.admin import COMMAND_SECONDS_MAX
from tests.harness.cluster import LocalWithGateways
from tests.harness.clusters import Clusters


class Released(LocalWithGateways):
    def __init__(self, clusters: Clusters, data_format: int) -> None:
        super().__init__(clusters.binary, clusters.root, {})
        self.master_keys = self.data_directory / "master-keys"
        if data_format >= 2:
            self.settings |= {"ozonide.s3.access.control": "true", "ozone.om.multitenancy.enabled": "true"}
            self.settings |= {"ozonide.s3.encryption.keys.file": self.master_keys}
        if data_format >= 3:
            self.run_options += ["--datanodes", "5"]
        if data_format >= 4:
            self.run_options += ["--nbd"]
        if data_format >= 5:
            self.settings |= {"ozonide.om.archive.enabled": "true"}

    @property
    def conf(self) -> pathlib.Path:
        return self.data_directory / "conf"

    def start(self) -> None:
        """The daemons keep the ports that the data directory names, as they do after an upgrade."""
        overrides = [f"-D{key}={value}" for key, value in self.settings.items()]
        options = [*self.run_options, f"--data-dir={self.data_directory}", "--scm-port=0", "--om-port=0"]
        self.spawn("local", *overrides, "local", "run", *options)
        self.await_banner()

    def unpack(self, archive: pathlib.Path) -> None:
        with tarfile.open(archive) as tar:
            tar.extractall(self.root, filter="data")
            (self.root / tar.getnames()[0]).rename(self.data_directory)

    def port(self, scheme: str) -> int:
        return int(re.findall(rf" {scheme}://127\.0\.0\.1:(\d+)", self.log("local"))[-1])

    def ozone(self, command: str, *words: object) -> str:
        """`command` is split at spaces, and `words` are not."""
        return self.admin.run(*command.split(), *words)

    def file(self, text: str) -> pathlib.Path:
        """A file with this text, until the next call."""
        (path := self.root / "input.json").write_text(text)
        return path

    def put(self, key: str, text: str) -> None:
        self.ozone("sh key put", key, self.file(text))

    def assert_contents(self, keys: dict[str, str]) -> None:
        differing = [key for key, text in keys.items() if self.ozone("sh key cat", key) != text]
        assert not differing

    def webhdfs(self, method: str, path: str, operation: str, body: bytes | None = None, user: str = "") -> bytes:
        url = f"http://127.0.0.1:{self.port('webhdfs')}/webhdfs/v1{path}?user.name={user or getpass.getuser()}&op={operation}"
        request = urllib.request.Request(url, body, {"Content-Type": "application/octet-stream"}, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=COMMAND_SECONDS_MAX) as response:
            return response.read()
