"""What security costs: keys written and read on an open cluster and on one with Kerberos, TLS, tokens and ACLs, all with `privacy`.

    tests/bench/run secure            the release build; two minutes
    tests/bench/run secure --turns 3

One Ozone Manager, one SCM and three datanodes, three replicas; our own `ozone freon` (`ockg`, then `ockv`). CPU time is that of the daemons in
/proc. Needs the Debian packages krb5-kdc, krb5-admin-server and krb5-user.
"""

from collections.abc import Iterator

from tests.bench.arguments import Parser
from tests.bench.cluster import Commands, temporary_clusters
from tests.bench.measure import wait_until
from tests.harness.cluster import Cluster, Separate
from tests.harness.kerberos import Realm
from tests.harness.secure_cluster import SERVICES, Secure

# Size, number of keys, writers.
LOADS = (("10KB", 3000, 16), ("32MB", 24, 4))
PATIENCE_SECONDS = 60


def costs(cluster: Cluster) -> Iterator[tuple[str, float]]:
    """Milliseconds of CPU of all daemons for each kind of operation."""
    client = Commands(cluster)
    wait_until(client.can_write, PATIENCE_SECONDS)
    client.run("freon", "ockg", "-n", 300, "-t", 16, "-s", "10KB", "-p", "warm")
    for size, count, writers in LOADS:
        for name, words in (("put", ["ockg", "-s", size]), ("get", ["ockv"])):
            before = cluster.cpu_seconds()
            client.run("freon", *words, "-n", count, "-t", writers, "-p", size)
            yield f"{name} {size}", (cluster.cpu_seconds() - before) * 1000 / count


def main():
    parser = Parser(__doc__)
    parser.add_argument("--turns", type=int, default=1, help="how often; the least counts")
    options = parser.parse_args()
    least = {}
    with temporary_clusters(options.ozone) as outer, Realm(outer.root / "realm", tuple(SERVICES), ("admin",)) as realm:
        for is_secure in (False, True) * options.turns:
            with temporary_clusters(options.ozone) as clusters:
                cluster = Secure(clusters.binary, clusters.root, realm) if is_secure else Separate(clusters.binary, clusters.root, {})
                for name, cost in costs(clusters.start(cluster)):
                    least[name, is_secure] = min(cost, least.get((name, is_secure), cost))
    print("CPU of all daemons, ms        open    secure   times")
    for name in dict.fromkeys(name for name, _ in least):
        plain, secure = least[name, False], least[name, True]
        print(f"{name:24} {plain:9.2f} {secure:9.2f} {secure / plain:7.2f}")
