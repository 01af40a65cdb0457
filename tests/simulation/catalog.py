"""The features from which a seed chooses, and their actions.

    class Objects(Feature):
        NAME, GATEWAYS = "objects", ("s3g",)

        @action(weight=5, covers=["CreateKey", "sh key put"])
        def put(self, choice: random.Random) -> None:
            with self.run.request("PUT"): ...

An action takes every decision from `choice`, so that it does the same when shrinking has removed other steps. It may run beside any
other action, also beside itself. It raises `Inapplicable` if it has nothing to act on, `Failed` if the cluster has failed a request,
and `Violation` if the cluster has done what it must not.
"""

import functools
import importlib
import pkgutil
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Literal, TypeVar

from tests.simulation import actions as package
from tests.simulation.layouts import Layout

if TYPE_CHECKING:
    from tests.simulation.run import Run

Role = Literal["client", "fault", "operator"]
# The features that `search --focus` prefers.
TOPICS = {
    "access": (
        *("modes", "owners", "site-guards", "hdfs", "acls", "tokens", "tenants", "grants", "denials", "links", "signed-requests"),
        *("credentials", "named-policies", "web-tokens", "two-gateways", "other-settings", "upgrade"),
    ),
}
Method = TypeVar("Method", bound=Callable[[Any, random.Random], None])


class Feature:
    """A group of actions, with the setup and the checks that they need. A run creates one instance of each feature of its plan."""

    NAME: ClassVar[str]
    # The actions of clients run concurrently with all others. Faults and operators take turns, unless the plan lets faults overlap.
    ROLE: ClassVar[Role] = "client"
    # The share of the seeds that have this feature, among those that can have it.
    CHANCE: ClassVar[float] = 0.3
    # The features that this one requires. They join the plan with it, and are configured and started before it.
    NEEDS: ClassVar[tuple[str, ...]] = ()
    # The features that test this one best. Each of them joins most of the plans that have this one.
    PREFERS: ClassVar[tuple[str, ...]] = ()
    # Features are configured and started in ascending `ORDER`, so a feature's value must not be below that of one in its `NEEDS`.
    ORDER: ClassVar[int] = 0
    # The features that this one cannot be combined with.
    EXCLUDES: ClassVar[tuple[str, ...]] = ()
    # The gateways that this feature uses, out of `s3g`, `hdfs`, `httpfs` and `nbd`.
    GATEWAYS: ClassVar[tuple[str, ...]] = ()
    # The cluster settings that this feature needs. A feature that has any is left out of the seeds that test the defaults.
    SETTINGS: ClassVar[dict[str, object]] = {}
    # The programs that this feature expects in `run.programs`: `client`, or `previous` for the last release.
    PROGRAMS: ClassVar[tuple[str, ...]] = ()
    # The subcommands and OM operations that this feature uses outside its actions.
    COVERS: ClassVar[tuple[str, ...]] = ()

    def __init__(self, run: "Run") -> None:
        self.run, self.site = run, run.site

    @staticmethod
    def fits(layout: Layout) -> bool:
        return True

    @classmethod
    def excludes(cls, other: type["Feature"]) -> bool:
        return other.NAME in cls.EXCLUDES

    def configure(self) -> None:
        """Called before any daemon runs."""

    def start(self) -> None:
        """Called when the cluster is ready, before the first step."""

    def after_step(self) -> None:
        """Called after each action of any feature, in that action's thread. It runs often, so it must be cheap."""

    def meet_disturbance(self) -> None:
        """Called when a fault or a procedure is about to begin. It runs in the thread of that disturbance, so it must not wait."""

    def settle(self) -> None:
        """Called when the cluster has recovered from a fault. It waits for the fault's consequences, which the next fault could hide."""

    def roll_back(self, since: float) -> None:
        """Called when the OMs are restored to an earlier state. Writes acknowledged from `since` on, a `time.monotonic()`, may be lost."""

    def verify(self) -> None:
        """Called when the faults have ended, to read back everything that the feature has stored."""

    def delete_all(self) -> None:
        """Deletes all that the feature has stored, so that the space must return. It adds what it cannot delete to `run.kept_bytes`."""


@dataclass(frozen=True)
class Action:
    # How often the action is drawn, relative to the other actions of its feature.
    weight: float
    # The subcommands and OM operations that the action uses.
    covers: tuple[str, ...]


def action(weight: float = 1, covers: Iterable[str] = ()) -> Callable[[Method], Method]:
    def register(method: Method) -> Method:
        vars(method)["action"] = Action(weight, tuple(covers))
        return method

    return register


@functools.cache
def features() -> dict[str, type[Feature]]:
    modules = [importlib.import_module(f"{package.__name__}.{module.name}") for module in pkgutil.iter_modules(package.__path__)]
    classes = [it for module in modules for it in vars(module).values() if isinstance(it, type) and issubclass(it, Feature)]
    return dict(sorted({feature.NAME: feature for feature in classes if "NAME" in vars(feature)}.items()))


@functools.cache
def actions(feature: str) -> dict[str, Action]:
    """The actions of a feature by their full names, such as `objects.put`."""
    members = {name: getattr(features()[feature], name) for name in dir(features()[feature])}
    return {f"{feature}.{name}": member.action for name, member in members.items() if hasattr(member, "action")}


def with_needs(names: Iterable[str]) -> list[str]:
    """The named features and all that they need, ordered so that each feature follows those that it needs."""
    return list(dict.fromkeys(needed for name in names for needed in [*with_needs(features()[name].NEEDS), name]))
