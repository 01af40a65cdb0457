"""CPU time of the Ozone Manager for a key lookup, with few and with many Ranger policies.

  tests/bench/run ranger [--rounds 9]

The clusters run side by side, and are loaded in turns. The figures are medians.
"""

import collections
import contextlib
import getpass
import os
import statistics
import subprocess

from tests.bench.arguments import Parser
from tests.bench.cluster import temporary_clusters
from tests.bench.permissions import cpu_nanoseconds
from tests.harness import ranger
from tests.harness.cluster import Separate
from tests.harness.ranger import Json, RangerAdmin, item, policy

KEYS = 30_000
NATIVE = ranger.SETTINGS | {"ozone.acl.authorizer.class": "org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer"}
# The site's settings, the number of policies, and whether each decision is written to an audit file.
VARIANTS = {
    "No authorization": ({}, 0, False),
    "Ozone's ACLs": (NATIVE, 0, False),
    "10 policies": (ranger.SETTINGS, 10, False),
    "10,000 policies": (ranger.SETTINGS, 10_000, False),
    "10,000 policies, all audited": (ranger.SETTINGS, 10_000, True),
}


def policies(count: int) -> list[Json]:
    """Creates `count` policies. A third each are for other volumes, other buckets of the volume, and other directories of the bucket."""
    paths = ("team{}/*/*", "vol/project{}/*", "vol/data/dir{}/*")
    others = [policy(paths[number % 3].format(number), [item(f"@team{number}")], [item(f"user{number}", "delete")]) for number in range(count - 3)]
    return [policy("*/*/*", [item("{OWNER}")]), policy("vol", [item("@public", "read")]), policy("vol/data/*", [item("%readers", "read")]), *others]


def freon(cluster: Separate, user: str, operation: str) -> None:
    words = ["freon", "ommg", "-o", operation, "-v", "vol", "-b", "data", "-p", "key", "-n", str(KEYS), "-t", "16"]
    command = [cluster.binary, "--config", str(cluster.conf), *words]
    subprocess.run(command, env=os.environ | {"HADOOP_USER_NAME": user}, capture_output=True, check=True)


def start(stack: contextlib.ExitStack, binary: str, settings: dict[str, str], count: int, is_audited: bool) -> Separate:
    owner, admin = stack.enter_context(temporary_clusters(binary)), stack.enter_context(RangerAdmin())
    admin.publish(ranger.policies_document(policies(count)), ranger.roles_document({"readers": "reader"}))
    cluster = Separate(owner.binary, owner.root, settings)
    audit = {"file": str(is_audited).lower(), "file.dir": owner.root / "audit"}
    ranger.write_plugin_files(owner.root / "conf" / "om1", {"policy.rest.url": admin.url, "super.users": getpass.getuser()}, audit)
    owner.start(cluster).admin.run("admin", "safemode", "wait", "-t", 120)
    for kind, name, acl in (("volume", "vol", "world::r"), ("bucket", "vol/data", "world::r,world::r[DEFAULT]")):
        cluster.admin.run("sh", kind, "create", name)
        cluster.admin.run("sh", kind, "addacl", "-a", acl, name)
    freon(cluster, getpass.getuser(), "CREATE_KEY")
    return cluster


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--rounds", type=int, default=9)
    options = parser.parse_args()
    figures: dict[str, list[float]] = collections.defaultdict(list)
    with contextlib.ExitStack() as stack:
        clusters = {name: start(stack, options.ozone, *variant) for name, variant in VARIANTS.items()}
        for turn in range(options.rounds + 1):
            for name in sorted(clusters, reverse=turn % 2 == 1):
                before = cpu_nanoseconds(clusters[name])
                freon(clusters[name], "reader", "LOOKUP_KEY")
                figures[name].append((cpu_nanoseconds(clusters[name]) - before).total() / 1000 / KEYS)
    references = ("No authorization", "Ozone's ACLs", "10 policies")
    print("| Authorizer | Lookup (µs)", *(f"Ratio to: {name}" for name in references), sep=" | ", end=" |\n")
    print("|---|" + "--:|" * (1 + len(references)))
    for name in VARIANTS:
        # The first round warms up.
        ratios = [statistics.median(a / b for a, b in zip(figures[name][1:], figures[other][1:], strict=True)) for other in references]
        print(f"| {name} | {statistics.median(figures[name][1:]):.1f}", *(f"{ratio:.2f}" for ratio in ratios), sep=" | ", end=" |\n")
