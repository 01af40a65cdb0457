"""A seeded sequence of writes, deletions, conversions, backups, restores and recoveries, against a model of what each backup promises."""

import dataclasses
import itertools
import pathlib
from collections.abc import Callable

import pytest

from tests.harness.machines import BUCKET
from tests.harness.restorable import ONE, THREE, Restorable, restorable
from tests.harness.settings import FAST_ARCHIVE_CHECKS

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
    def __init__(self, cluster: Restorable) -> None:
        self.cluster, self.random = cluster, cluster.random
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
        self.cluster.verify(self.keys)
        for name, keys in self.snapshots.items():
            self.cluster.verify({f".snapshot/{name}/{key}": data for key, data in keys.items()})

    def snapshot(self) -> None:
        if len(self.snapshots) == SNAPSHOTS_MAX:
            self.delete_snapshot(self.random.choice(sorted(self.snapshots)))
        name = next(self.snapshot_names)
        self.cluster.admin.run("sh", "snapshot", "create", BUCKET, name)
        self.snapshots[name] = dict(self.keys)

    def delete_snapshot(self, name: str) -> None:
        self.cluster.admin.run("sh", "snapshot", "delete", BUCKET, name)
        del self.snapshots[name]
        self.forget_promises({name})

    def put(self) -> None:
        name = self.random.choice(NAMES)
        self.keys[name] = self.cluster.put(name, self.random.choice((100, 100_000, 700_000)), self.random.choice(REPLICATIONS))
        self.forget_promises({name})

    def delete(self) -> None:
        names = self.random.sample(sorted(self.keys), self.random.randint(0, len(self.keys)))
        self.cluster.delete(*names)
        self.keys = {name: data for name, data in self.keys.items() if name not in names}
        self.forget_promises(set(names))
        self.cluster.let_deletions_run()

    def convert(self) -> None:
        self.cluster.release()
        self.cluster.admin.run("sh", "bucket", "convert", BUCKET, "--type", "EC", "--replication", "rs-3-2-1024k", "--wait")
        self.cluster.let_deletions_run()

    def back_up(self) -> None:
        is_protected = self.random.random() < 0.6
        path = self.cluster.back_up(f"backup{len(self.backups)}", *(["--protect", "1d"] if is_protected else []))
        self.forget_all_promises()
        self.of_scm = Backup(path, dict(self.keys), dict(self.snapshots), {*self.keys, *self.snapshots}, is_protected)
        self.backups.append(self.of_scm)

    def restore_om(self) -> None:
        if not self.backups:
            return
        backup = self.random.choice(self.backups)
        self.cluster.repair("om1", "restore", backup.path)
        assert self.cluster.names() == backup.keys.keys(), f"{backup.path.name} was restored with other keys"
        doubtful = backup.keys.keys() - backup.promised
        for name in sorted(doubtful):
            assert self.cluster.read(name) in (None, backup.keys[name]), f"{name} has wrong bytes"
        self.cluster.delete(*sorted(doubtful))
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
            self.cluster.repair("scm1", "restore", self.of_scm.path)
            self.after_new_scm()

    def lose_scm(self) -> None:
        if not self.keys:
            return
        self.cluster.lose_scm()
        self.cluster.await_hold()
        self.after_empty_scm()

    def lose_everything(self) -> None:
        self.cluster.lose_everything()
        assert self.cluster.names() == self.keys.keys(), "the cluster was rebuilt with other keys"
        self.after_empty_scm()

    def after_empty_scm(self) -> None:
        self.of_scm = None
        for backup in self.backups:
            backup.is_protected = False
        self.forget_all_promises()
        self.after_new_scm()

    def recover_scm(self) -> None:
        self.cluster.repair("scm1", "recover")
        self.after_new_scm()

    def after_new_scm(self) -> None:
        self.verify()
        if not self.cluster.is_out_of_safe_mode():
            self.cluster.release()

    def recover_om(self) -> None:
        self.cluster.repair("om1", "recover")
        self.verify()

    def release(self) -> None:
        self.cluster.release()
        self.cluster.let_deletions_run()
        self.verify()

    def reclaim(self) -> None:
        self.cluster.release()
        self.cluster.fsck("--reclaim")
        self.cluster.let_deletions_run()
        self.verify()


@pytest.mark.parametrize("is_archived", [False, True], ids=["backups", "archive"])
def test_every_promised_key_is_restored(clusters, is_archived, note):
    """No key returns wrong bytes, and no space is left over. With the archive, the loss of both the OM and SCM is among the steps."""
    cluster = restorable(clusters, 5, FAST_ARCHIVE_CHECKS | {"ozonide.om.archive.log.size": "16KB"} if is_archived else {})
    model = Model(cluster)
    weights: dict[Callable[[], None], int] = {model.put: 12, model.delete: 3, model.convert: 1, model.back_up: 4, model.restore_om: 3}
    weights |= {model.restore_scm: 1, model.lose_scm: 1, model.recover_om: 1, model.recover_scm: 1, model.release: 2, model.reclaim: 1}
    weights |= {model.snapshot: 2, model.lose_everything: 4 * is_archived}
    for step in model.random.choices(list(weights), list(weights.values()), k=STEPS):
        print(step.__name__)
        step()
    model.verify()
    for name in list(model.snapshots):
        model.delete_snapshot(name)
    cluster.require_no_space_left_over()
    note(f"{STEPS} steps with {len(model.backups)} backups")
