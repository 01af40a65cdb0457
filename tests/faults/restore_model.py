"""A seeded sequence of writes, deletions, conversions, backups, restores and recoveries, against a model of what each backup promises."""

import dataclasses
import itertools
import pathlib
from collections.abc import Callable

from tests.harness.machines import BUCKET
from tests.harness.options import Options
from tests.harness.restorable import ARCHIVE, ONE, THREE, Restorable, restorable

STEPS = 45
SNAPSHOTS_MAX = 2
NAMES = [f"key{number}" for number in range(8)]
REPLICATIONS = (THREE, THREE, ONE, ("EC", "rs-3-2-1024k"), ("EC", "rs-3-2-512k"))


@dataclasses.dataclass
class Backup:
    path: pathlib.Path
    keys: dict[str, bytes]
    snapshots: dict[str, dict[str, bytes]]
    # The keys and snapshots that a restore must bring back.
    promised: set[str]
    is_protected: bool


class Model:
    def __init__(self, it: Restorable) -> None:
        self.it, self.random = it, it.random
        self.keys: dict[str, bytes] = {}
        self.snapshots: dict[str, dict[str, bytes]] = {}
        self.snapshot_names = (f"snapshot{number}" for number in itertools.count())
        self.backups: list[Backup] = []
        # The backup whose scm.db knows all protections.
        self.of_scm: Backup | None = None

    def forget_promises(self, names: set[str]) -> None:
        for backup in self.backups:
            if not backup.is_protected:
                backup.promised -= names

    def forget_all_promises(self) -> None:
        for backup in self.backups:
            if not backup.is_protected:
                backup.promised.clear()

    def verify(self) -> None:
        self.it.verify(self.keys)
        for name, keys in self.snapshots.items():
            self.it.verify({f".snapshot/{name}/{key}": data for key, data in keys.items()})

    def snapshot(self) -> None:
        if len(self.snapshots) == SNAPSHOTS_MAX:
            self.delete_snapshot(self.random.choice(sorted(self.snapshots)))
        name = next(self.snapshot_names)
        self.it.admin.run("sh", "snapshot", "create", BUCKET, name)
        self.snapshots[name] = dict(self.keys)

    def delete_snapshot(self, name: str) -> None:
        self.it.admin.run("sh", "snapshot", "delete", BUCKET, name)
        del self.snapshots[name]
        self.forget_promises({name})

    def put(self) -> None:
        name = self.random.choice(NAMES)
        self.keys[name] = self.it.put(name, self.random.choice((100, 100_000, 700_000)), self.random.choice(REPLICATIONS))
        self.forget_promises({name})

    def delete(self) -> None:
        names = self.random.sample(sorted(self.keys), self.random.randint(0, len(self.keys)))
        self.it.delete(*names)
        self.keys = {name: data for name, data in self.keys.items() if name not in names}
        self.forget_promises(set(names))
        self.it.let_deletions_run()

    def convert(self) -> None:
        self.it.release()
        self.it.admin.run("sh", "bucket", "convert", BUCKET, "--type", "EC", "--replication", "rs-3-2-1024k", "--wait")
        self.it.let_deletions_run()

    def back_up(self) -> None:
        is_protected = self.random.random() < 0.6
        path = self.it.back_up(f"backup{len(self.backups)}", *(["--protect", "1d"] if is_protected else []))
        self.forget_all_promises()
        self.of_scm = Backup(path, dict(self.keys), dict(self.snapshots), {*self.keys, *self.snapshots}, is_protected)
        self.backups.append(self.of_scm)

    def restore_om(self) -> None:
        if not self.backups:
            return
        backup = self.random.choice(self.backups)
        self.it.repair("om1", "restore", backup.path)
        assert self.it.names() == backup.keys.keys(), f"{backup.path.name} was restored with other keys"
        doubtful = backup.keys.keys() - backup.promised
        for name in sorted(doubtful):
            assert self.it.read(name) in (None, backup.keys[name]), f"{name} has wrong bytes"
        self.it.delete(*sorted(doubtful))
        self.keys = {name: data for name, data in backup.keys.items() if name in backup.promised}
        self.snapshots = dict(backup.snapshots)
        for name in sorted(backup.snapshots.keys() - backup.promised):
            self.delete_snapshot(name)
        # The history goes on from there, so another unprotected backup is no longer the newest of it.
        for other in self.backups:
            if other is not backup and not other.is_protected:
                other.promised.clear()
        self.verify()

    def restore_scm(self) -> None:
        if self.of_scm:
            self.it.repair("scm1", "restore", self.of_scm.path)
            self.after_new_scm()

    def lose_scm(self) -> None:
        if not self.keys:
            return
        self.it.lose_scm()
        self.it.await_hold()
        self.after_empty_scm()

    def lose_everything(self) -> None:
        self.it.lose_everything()
        assert self.it.names() == self.keys.keys(), "the cluster was rebuilt with other keys"
        self.after_empty_scm()

    def after_empty_scm(self) -> None:
        self.of_scm = None
        for backup in self.backups:
            backup.is_protected = False
        self.forget_all_promises()
        self.after_new_scm()

    def recover_scm(self) -> None:
        self.it.repair("scm1", "recover")
        self.after_new_scm()

    def after_new_scm(self) -> None:
        self.verify()
        if not self.it.is_out_of_safe_mode():
            self.it.release()

    def recover_om(self) -> None:
        self.it.repair("om1", "recover")
        self.verify()

    def release(self) -> None:
        self.it.release()
        self.it.let_deletions_run()
        self.verify()

    def reclaim(self) -> None:
        self.it.release()
        self.it.fsck("--reclaim")
        self.it.let_deletions_run()
        self.verify()


def random_sequence(options: Options) -> str:
    """No key returns wrong bytes, every promised key is readable after its restore, and no space is left over in the end."""
    return run(options, is_archived=False)


def archived_sequence(options: Options) -> str:
    """The same with the archive, and with the loss of both the OM and SCM among the steps."""
    return run(options, is_archived=True)


def run(options: Options, is_archived: bool) -> str:
    with restorable(options, 5, ARCHIVE | {"ozonide.om.archive.log.size": "16KB"} if is_archived else {}) as it:
        model = Model(it)
        weights: dict[Callable[[], None], int] = {model.put: 12, model.delete: 3, model.convert: 1, model.back_up: 4, model.restore_om: 3}
        weights |= {model.restore_scm: 1, model.lose_scm: 1, model.recover_om: 1, model.recover_scm: 1, model.release: 2, model.reclaim: 1}
        weights |= {model.snapshot: 2, model.lose_everything: 4 * is_archived}
        with (it.root / "steps.txt").open("w", buffering=1) as log:
            for step in model.random.choices(list(weights), list(weights.values()), k=STEPS):
                print(step.__name__, file=log)
                step()
        model.verify()
        for name in list(model.snapshots):
            model.delete_snapshot(name)
        it.require_no_space_left_over()
        return f"{STEPS} steps with {len(model.backups)} backups"
