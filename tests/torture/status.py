"""Whether `ozone admin status` names the daemon that a fault hits, and is clean again afterwards."""

import json
import time
from collections.abc import Callable
from typing import Any

import faults
from place import Place

# A heartbeat takes a second here. Two of them, and the two seconds for which `status` waits for a member.
NAMED_SECONDS_MAX = 4
CLEAN_SECONDS_MAX = 180
# The daemon goes on serving; or the damage is found only when it is read or written.
UNOBSERVABLE = (faults.Deaf, faults.Slow, faults.ClockJump, faults.FlipBlock, faults.FlipFile, faults.PassingErrors)


class StatusCheck:
    """Each check returns its findings."""

    def __init__(self, place: Place) -> None:
        self.place = place
        # What the subject of a problem contains, for each daemon.
        self.subjects: dict[str, str] = {}

    def report(self) -> dict[str, Any]:
        return json.loads(self.place.admin.attempt("admin", "status", "--json").stdout)

    def learn_subjects(self) -> None:
        report = self.report()
        for kind, members in (("om", report["ozoneManagers"]), ("scm", report["scms"])):
            self.subjects |= {f"{kind}{number}": f"({member['address']})" for number, member in enumerate(members, 1)}
        self.subjects |= {name: node["id"] for name, node in self.place.admin.datanodes().items()}

    def names(self, fault: faults.Fault, pause: Callable[[float], None]) -> list[str]:
        began = time.monotonic()
        while True:
            asked = time.monotonic() - began
            problems = self.report()["problems"]
            named = [it for it in problems if any(self.subjects[name] in it["subject"] for name in fault.hits)]
            if named or asked > NAMED_SECONDS_MAX:
                break
            pause(0.2)
        found = f"after {asked:.1f} s: {named[0]['subject']}: {named[0]['message']}" if named else "is not named"
        print(f"           status: {fault.name} {fault.target} {found}", flush=True)
        return [] if named or isinstance(fault, UNOBSERVABLE) else [f"status does not name {fault.name} of {fault.target}: {problems}"]

    def becomes_clean(self, pause: Callable[[float], None]) -> list[str]:
        began = time.monotonic()
        # A corrupt replica stays a problem until there is a datanode to replace it on.
        while problems := [it for it in self.report()["problems"] if not (self.place.damaged and it["subject"] == "containers")]:
            if time.monotonic() - began > CLEAN_SECONDS_MAX:
                return [f"status is not clean {CLEAN_SECONDS_MAX} s after the fault: {problems}"]
            pause(0.5)
        print(f"           status: clean after {time.monotonic() - began:.1f} s", flush=True)
        return []
