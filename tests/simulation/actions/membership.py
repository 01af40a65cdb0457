"""Adding and removing OMs and SCMs (docs/operate/high-availability.md). Each action ends with the members that it began with."""

import random
import re
import time

from tests.harness import latency
from tests.harness.cluster import SERVICE
from tests.harness.operated import remove
from tests.simulation.catalog import action
from tests.simulation.layouts import Layout
from tests.simulation.oracle.latency import OUTAGE
from tests.simulation.procedure import SPARE, Procedure
from tests.simulation.site import kind

PAGE = "operate/high-availability.md"
DECOMMISSIONED = f"ozone.om.decommissioned.nodes.{SERVICE}"
# Running gateways learn of a new OM "within seconds".
DISCOVERY_SECONDS = 10


class Membership(Procedure):
    NAME, CHANCE = "membership", 0.22

    @staticmethod
    def fits(layout: Layout) -> bool:
        return layout.is_ha

    def publish_members(self) -> None:
        self.site.managers = self.site.scms + self.site.oms
        self.site.configure_all(self.site.ha_settings() | {DECOMMISSIONED: ""})

    def add(self, choice: random.Random, name: str) -> None:
        self.members(kind(name)).append(name)
        self.members(kind(name)).sort()
        self.publish_members()
        self.follow(choice, "Adding a member", name, page=PAGE)

    def dismiss(self, choice: random.Random, name: str) -> None:
        site, members = self.site, self.members(kind(name))
        if self.leader(kind(name)) == name:
            self.transfer_to(choice.choice([other for other in members if other != name]))
        id, process = self.member_id(name), site.processes.pop(name)
        if kind(name) == "om":
            site.configure_all({DECOMMISSIONED: name})
            self.admin("om", "decommission", "--nodeid", id, "--node-host-address", site.host(name))
            self.until(f"{name} exits", lambda: not process.alive())
        else:
            self.admin("scm", "decommission", "--nodeid", id)
            process.stop()
        remove(site.files(name))
        members.remove(name)
        self.publish_members()
        self.check_roles(kind(name))

    def check_roles(self, service: str) -> None:
        hosts = {self.site.host(name) for name in self.members(service)}
        self.until(
            f"`roles` lists {sorted(hosts)}", lambda: set(re.findall(r"m\d\.[a-z.]+", self.admin(service, "roles"))) == hosts, DISCOVERY_SECONDS
        )

    @action(covers=["admin om decommission", "admin scm decommission"])
    def shrink(self, choice: random.Random) -> None:
        self.begin()
        with self.without("removal of a member", name := choice.choice(self.site.managers)):
            self.dismiss(choice, name)
            time.sleep(choice.choice([0, 20]))
            self.add(choice, name)

    @action(weight=2, covers=["admin om decommission", "admin scm decommission"])
    def grow(self, choice: random.Random) -> None:
        """Adds a fourth member that leads for a while, sometimes while another member is down."""
        self.begin()
        site, service = self.site, choice.choice(["om", "om", "scm"])
        self.set_up_spare(name := f"{service}{SPARE}")
        down = choice.sample(self.members(service), choice.choice([0, 1, 1]))
        # Unlike a gateway, a running client does not learn of a new OM.
        is_unknown = service == "om" and ("client" in self.run.programs or "ozonide.hdfs.embedded" in site.settings)
        informed = site.datanodes + site.oms if service == "scm" else []
        with self.run.disturbance(f"a fourth member ({name})", OUTAGE if is_unknown else latency.FAILOVER_SECONDS):
            site.crash(*down)
            self.add(choice, name)
            self.restart(*informed)
            self.await_ready(name)
            time.sleep(DISCOVERY_SECONDS)
            self.check_roles(service)
            self.transfer_to(name)
            self.hold(down, choice.choice([5, 40]))
            self.truth.look()
            site.up(*down)
            self.await_ready(*down)
            self.dismiss(choice, name)
            self.restart(*informed)
