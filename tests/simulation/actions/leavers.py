"""Users with only a key file are locked out, and must stay out through every fault (docs/s3/iam.md, docs/deploy/security.md)."""

import contextlib
import itertools
import random

from tests.simulation.actions.secure import Secure
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.users import command
from tests.simulation.outcomes import Inapplicable, Violation

WAYS = (["keys", "revoke"], ["admin", "user", "disable"], ["admin", "user", "remove"])


class Leavers(Feature):
    NAME, CHANCE, NEEDS = "leavers", 0.05, (Secure.NAME,)

    @classmethod
    def excludes(cls, other: type[Feature]) -> bool:
        """These features may leave the cluster below the feature level that a lock-out needs."""
        return other.NAME in ("upgrade", "levels")

    def configure(self) -> None:
        self.numbers = itertools.count()
        self.gone: list[str] = []

    def roll_back(self, since: float) -> None:
        """A restore from a backup may lose a lock-out."""
        self.gone = []

    def list_volumes(self, name: str) -> None:
        login = [f"-Dozonide.security.key.file={self.site.root / name}", f"-Dozonide.login.principal={name}"]
        command(self.run, None, *login, "sh", "volume", "list")

    def check(self, name: str) -> None:
        with self.run.within_one_history(), contextlib.suppress(Refused):
            self.list_volumes(name)
            raise Violation("access: a user who has left is served", name)

    @action(covers=["keys revoke"])
    def leave(self, choice: random.Random) -> None:
        name = f"leaver{next(self.numbers)}"
        self.run.ozone("keys", "give", name, "-o", self.site.root / name)
        self.list_volumes(name)
        with self.run.within_one_history():
            self.run.ozone(*choice.choice(WAYS), name)
        self.gone.append(name)
        self.check(name)

    @action(weight=3)
    def come_back(self, choice: random.Random) -> None:
        if not (gone := list(self.gone)):
            raise Inapplicable
        self.check(choice.choice(gone))

    def verify(self) -> None:
        for name in list(self.gone):
            self.check(name)
