"""Lifecycle rules expire what they match, neither early nor late by the clients' clock, and nothing else."""

import itertools
import math
import random
import threading
import time
from dataclasses import dataclass

from tests.simulation.catalog import Feature, action
from tests.simulation.clients.object_store import ObjectStore, xml
from tests.simulation.oracle.objects import Sizes, check_content, content
from tests.simulation.oracle.versions import clock_error, lifecycle_day
from tests.simulation.outcomes import Inapplicable, Violation

BUCKET = "expiring"
DAYS_BY_PREFIX = {"tmp/": 1, "logs/": 3, "reports/": 90}
# The OM looks for a new day and for changed rules every minute.
SCAN_SECONDS = 65
# After a jump of its clock, a cluster of one machine suspends expiry for this long.
SUSPENSION_SECONDS = 600


class ShortDays(Feature):
    """Shortens the day of lifecycle rules, because otherwise a run would be over before a rule in days applies."""

    NAME, CHANCE, NEEDS = "short-days", 0.15, ("lifecycle",)
    SETTINGS = {"ozonide.s3.lifecycle.day": "20s"}


@dataclass
class Item:
    """An object or a multipart upload."""

    size: int | None
    began: float
    acknowledged: float
    # The item may expire from `earliest` on, and the first scan after `due` must expire it.
    earliest: float
    due: float


class Lifecycle(Feature):
    NAME, CHANCE, GATEWAYS = "lifecycle", 0.15, ("s3g",)

    def start(self) -> None:
        self.s3, self.sizes, self.numbers = ObjectStore(self.run), Sizes(), itertools.count()
        # The objects and uploads by their path and query.
        self.items: dict[str, Item] = {}
        self.rules = {
            prefix: xml(Expiration=xml(Days=days), AbortIncompleteMultipartUpload=xml(DaysAfterInitiation=days))
            for prefix, days in DAYS_BY_PREFIX.items()
        }
        self.changing_rules = threading.Lock()
        self.s3.call("PUT", f"/{BUCKET}")
        self.s3.set_lifecycle(BUCKET, self.rules)
        for prefix in DAYS_BY_PREFIX:
            self.add(prefix, self.sizes.near(100))
        self.run.load("lifecycle client", 8, lambda choice: choice.choice([self.put, self.look])(choice))

    def add(self, prefix: str, size: int | None) -> None:
        path, began = f"/{BUCKET}/{prefix}{next(self.numbers):04}", time.monotonic()
        with self.run.within_one_history():
            if size is None:
                path = self.s3.begin_upload(path)
            else:
                self.s3.call("PUT", path, content(size))
        now, days, day = time.monotonic(), DAYS_BY_PREFIX.get(prefix, math.inf), lifecycle_day(self.run)
        # While the time is in doubt, new data get the latest date that may be right, so no deadline is known for their expiry.
        is_dated = not self.run.latency.since(began - SUSPENSION_SECONDS, "clock")
        self.items[path] = Item(size, began, now, began + days * day, now + (days + 1) * day if is_dated else math.inf)

    @action(weight=4)
    def put(self, choice: random.Random) -> None:
        self.add(choice.choice([*DAYS_BY_PREFIX, "tmp"]), self.sizes.draw(choice, 150_000))

    @action(covers=["AbortExpiredMultiPartUploads"])
    def abandon_upload(self, choice: random.Random) -> None:
        self.add(choice.choice([*DAYS_BY_PREFIX, "tmp"]), None)

    @action()
    def expire_by_date(self, choice: random.Random) -> None:
        """Adds a rule that expires one key at a date in the past or some months ahead."""
        if not (objects := [(path, it) for path, it in self.items.items() if it.size is not None and path.split("/", 2)[2] not in self.rules]):
            raise Inapplicable
        (path, item), days = choice.choice(objects), choice.choice([-800, -800, 200])
        self.rules[path.split("/", 2)[2]] = xml(Expiration=xml(Date=time.strftime("%Y-%m-%dT00:00:00Z", time.gmtime(time.time() + days * 86400))))
        if days < 0:
            item.earliest = -math.inf
        with self.changing_rules, self.run.within_one_history():
            self.s3.set_lifecycle(BUCKET, self.rules)
        if days < 0:
            item.due = min(item.due, time.monotonic())

    @action(weight=2)
    def look(self, _: random.Random | None = None) -> None:
        items = dict(self.items)
        with self.run.within_one_history():
            listed = {f"/{BUCKET}/{key}" for key in self.s3.sizes(BUCKET)}.union(self.s3.uploads(BUCKET))
        for path, item in items.items():
            if path not in listed:
                self.note_expiry(path, item)

    def note_expiry(self, path: str, item: Item) -> None:
        if (early := item.earliest - time.monotonic()) > clock_error(self.run, item.began):
            raise Violation("bytes: something expires early", f"{path} is gone {early:.0f} s before its time")
        self.run.log(f"{path} has expired")
        self.items.pop(path, None)

    def roll_back(self, since: float) -> None:
        self.items = {path: item for path, item in self.items.items() if item.acknowledged < since}

    def verify(self) -> None:
        now, disturbances = time.monotonic(), self.run.latency.disturbances
        if self.run.roll_backs:
            self.s3.set_lifecycle(BUCKET, self.rules)
        due = {path: item.due for path, item in self.items.items() if item.due < now}
        is_suspended = self.site.layout.datanodes == 1
        calm = now + SUSPENSION_SECONDS * is_suspended if disturbances else 0
        self.look()
        while late := sorted(due.keys() & self.items.keys()):
            if time.monotonic() > max(calm, min(map(due.__getitem__, late))) + SCAN_SECONDS:
                raise Violation("time: something does not expire", late)
            time.sleep(5)
            self.look()
        for path, item in list(self.items.items()):
            if (response := self.s3.call("GET", path, refusals=[404])).status == 404:
                self.note_expiry(path, item)
            elif item.size is not None:
                check_content(path, item.size, response.body)

    def delete_all(self) -> None:
        self.s3.empty(BUCKET)
