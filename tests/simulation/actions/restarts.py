"""Rolling restarts, leadership transfers, and the tools that must not change a healthy cluster (docs/recover/repair.md)."""

import json
import random
import time

from tests.harness.cluster import SERVICE
from tests.simulation.catalog import action
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.procedure import Procedure
from tests.simulation.site import kind

TABLES = {"om": ("keyTable", "fileTable", "deletedTable"), "scm": ("containers", "deletedBlocks")}
# For each kind of daemon: its service, its port, and a reconfigurable limit that is safe to change because the load does not reach it.
RECONFIGURABLE = {
    "om": ("OM", 9862, "ozone.key.deleting.limit.per.task"),
    "scm": ("SCM", 9860, "hdds.scm.block.deletion.per-interval.max"),
    "dn": ("DATANODE", 19864, "hdds.datanode.block.deleting.limit.per.interval"),
}


class Restarts(Procedure):
    NAME, CHANCE = "restarts", 0.12

    @action(weight=3, covers=["om", "scm", "datanode", "s3g"])
    def roll(self, choice: random.Random) -> None:
        site = self.site
        names = choice.choice([site.oms, site.scms, site.datanodes, site.daemons])
        for name in choice.sample(names, len(names)):
            self.run.await_recovery()
            self.truth.await_clean_status()
            with self.without("restart", name):
                self.stop(name)
                self.hold([name], choice.choice([0, 0, 6]))
                site.up(name)

    @action(weight=3, covers=["admin om transfer", "admin scm transfer", "TransferLeadership"])
    def transfer(self, choice: random.Random) -> None:
        if not self.site.layout.is_ha:
            raise Inapplicable
        members = self.members(choice.choice(["om", "scm"]))
        for _ in range(choice.choice([1, 1, 6])):
            self.transfer_to(choice.choice(members))
            time.sleep(choice.choice([0, 0.2, 10]))

    @action(covers=["repair ldb compact", "repair om fso-tree", "repair datanode unpack"])
    def repair_offline(self, choice: random.Random) -> None:
        self.begin()
        name = choice.choice(self.site.managers + self.site.datanodes)
        database = f"--db={self.site.metadata(name)}/{kind(name)}.db"
        tools = [["ldb", "compact", database, "--cf", table] for table in TABLES.get(kind(name), ())] or [["datanode", "unpack"]]
        with self.without("offline repair", name):
            self.stop(name)
            self.on(name, "repair", *choice.choice(tools))
            if kind(name) == "om":
                self.on(name, "repair", "om", "fso-tree", database)
            self.site.up(name)

    @action(
        covers=["repair om compact", "repair om quota start", "repair om quota status", "StartQuotaRepair", "GetQuotaRepairStatus", "QuotaRepair"]
    )
    def repair_online(self, choice: random.Random) -> None:
        member = ["--service-id", SERVICE, "--node-id", choice.choice(self.site.oms)] if self.site.layout.is_ha else []
        self.on(None, "repair", "om", "compact", "--cf", choice.choice(TABLES["om"]), *member)
        self.on(None, "repair", "om", "quota", "start")
        self.until("the quota repair ends", lambda: json.loads(self.on(None, "repair", "om", "quota", "status"))["lastRunFinishedTime"])
        self.check_data("quota repair")

    @action(covers=["admin reconfig start", "admin reconfig status", "admin reconfig properties"])
    def reconfigure(self, choice: random.Random) -> None:
        name, value = choice.choice(self.site.managers + self.site.datanodes), str(choice.randrange(10**5, 10**6))
        service, port, key = RECONFIGURABLE[kind(name)]
        words = ["reconfig", "--service", service, "--address", f"{self.site.host(name)}:{port}"]
        if key not in self.admin(*words, "properties"):
            raise Violation("truth: a property is not reconfigurable", key)
        self.site.configure(name, {key: value})
        self.admin(*words, "start")
        self.until(f"{name} has the new {key}", lambda: value in self.admin(*words, "status"))
