"""An operator replaces the keys of a secure cluster (docs/deploy/security.md)."""

import contextlib
import http.client
import pathlib
import random
import re
import time

from tests.simulation.catalog import action
from tests.simulation.outcomes import Violation
from tests.simulation.procedure import Procedure

# A running daemon accepts a new cluster key within this time.
RELOAD_SECONDS = 1


class KeyRotation(Procedure):
    NAME, CHANCE, NEEDS = "key-rotation", 0.05, ("secure", *Procedure.NEEDS)

    def configure(self) -> None:
        self.client_keys = self.site.root / "client.keys"
        self.install(self.client_keys, self.site.key_file.read_text())
        self.site.configure("client", {"ozonide.security.key.file": self.client_keys})

    def install(self, file: pathlib.Path, keys: str) -> None:
        (staged := file.with_suffix(".new")).touch(0o600)
        staged.write_text(keys)
        staged.replace(file)

    def logs_in(self, keys: pathlib.Path) -> bool:
        return not self.site.command(f"-Dozonide.security.key.file={keys}", "sh", "volume", "list").returncode

    @action(weight=4, covers=["keys new", "keys give"])
    def rotate_cluster_key(self, choice: random.Random) -> None:
        self.begin()
        site, lost, new = self.site, self.site.root / "lost.keys", self.site.root / "new.keys"
        new.unlink(missing_ok=True)
        self.install(lost, self.on(None, "keys", "give", "admin"))
        self.on(None, "keys", "new", new)
        for keys, is_valid in ((new.read_text() + site.key_file.read_text(), True), (new.read_text(), False)):
            self.install(site.key_file, keys)
            time.sleep(RELOAD_SECONDS)
            for name in choice.sample(site.daemons, len(site.daemons)):
                self.truth.await_clean_status()
                self.restart(name)
            if self.logs_in(lost) != is_valid:
                raise Violation(f"access: a {'valid credential is rejected' if is_valid else 'credential works without its basis'}", lost.name)
            self.install(self.client_keys, new.read_text())
            self.run.await_recovery()

    @action(weight=4, covers=["admin scm rotate", "admin om fetch-key", "admin cert clean", "RefetchSecretKey"])
    def rotate_signing_key(self, choice: random.Random) -> None:
        """Rotates the key that signs tokens. The tokens of both the old and the new key must work afterwards."""
        self.on("scm1", f"-Dozonide.login.principal=scm/{self.site.host('scm1')}", "admin", "scm", "rotate", "--force")
        self.admin(*choice.choice([("om", "fetch-key"), ("cert", "clean")]))

    @action(covers=["admin cert list", "admin cert info"])
    def review_certificates(self, choice: random.Random) -> None:
        serials = re.findall(r"^(\d+) ", listed := self.admin("cert", "list"), re.MULTILINE)
        if not serials or "Subject" not in self.admin("cert", "info", choice.choice(serials)):
            raise Violation("truth: a certificate is not shown", listed)

    @action(covers=["keys header"])
    def read_metrics(self, choice: random.Random) -> None:
        daemon, (name, value) = choice.choice(self.site.managers), self.on(None, "keys", "header").strip().split(": ", 1)
        for headers, expected in (({}, 401), ({name: value}, 200)):
            with contextlib.closing(http.client.HTTPConnection(self.site.http_address(daemon), timeout=60)) as connection:
                connection.request("GET", "/jmx", headers=headers)
                if (status := connection.getresponse().status) != expected:
                    raise Violation("access: a web port ignores the header", f"{daemon} responds with {status} instead of {expected}")
