"""Java's load generator works with Ozonide's daemons, and with the keys of Ozonide's freon."""

import json
import re

from tests.harness import clients
from tests.harness.clusters import Clusters
from tests.interop.shell import Shell, connect

# The heap is large, because each of 256 threads holds a chunk of 4 MB.
HEAP = "3g"
OBJECT_STORE = "-D ozone.client.fs.default.bucket.layout=OBJECT_STORE"


def java_freon(shell: Shell, line: str, runs: int) -> str:
    """Runs Java's freon in its own JVM, because it does not end cleanly in a shared one. Asserts that all runs succeed, and returns the output."""
    answer = clients.java(shell.cluster.conf, "freon", *line.split(), "-n", str(runs), cwd=shell.work, heap=HEAP)
    assert_success(answer, line, runs)
    return answer.out + answer.err


def own_freon(ours: Shell, line: str, runs: int) -> str:
    answer = ours.attempt(f"freon {line} -n {runs}")
    assert_success(answer, line, runs)
    return answer.out + answer.err


def assert_success(answer: clients.Answer, line: str, runs: int) -> None:
    output = "\n".join(row for row in (answer.out + answer.err).splitlines() if not row.startswith("\tat"))
    counts = [re.findall(rf"{name}: (\d+)", output)[:1] for name in ("Successful executions", "Failures")]
    assert (answer.code, counts) == (0, [[str(runs)], ["0"]]), f"freon {line}\n{output[-3000:]}"


def timer_fields(output: str) -> list[str]:
    return [field.split("=")[0] for field in re.findall("type=TIMER, (.*)", output)[0].split(", ")]


def test_freon_writes_and_validates_keys(shell: Shell, full_sizes: bool) -> None:
    """Small and large keys, and 256 writers at once."""
    keys = 2000 if full_sizes else 200
    for line, runs in (
        ("ockg -t 8 -s 10KB -p small", keys),
        ("ockv -t 8 -p small", keys),
        ("ockg -t 2 -s 20MB -p large", 4),
        ("ockv -t 2 -p large", 4),
        ("ockg -t 256 -s 1KB -p crowd", 1024),
    ):
        java_freon(shell, f"{OBJECT_STORE} {line} -v fvol -b fbuck", runs)


def test_each_freon_validates_the_keys_of_the_other(clusters: Clusters, shell: Shell) -> None:
    ours, common = connect(clusters, shell.cluster, "ours"), "-v fvol -b fbuck -t 4"
    for name, write, validate in (("our", own_freon, java_freon), ("java", java_freon, own_freon)):
        for size, count in (("10KB", 50), ("5MB", 3)):
            written = write(ours, f"ockg -s {size} -p {name}{size.lower()} {common}", count)
            validated = validate(ours, f"ockv -p {name}{size.lower()} {common}", count)
            assert timer_fields(written) == timer_fields(validated)
    assert "Failures of kind KEY_NOT_FOUND: 1" in ours.run(f"freon ockv -p our10kb -n 51 {common}", code=255)


def test_many_keys_are_listed_in_order(shell: Shell, full_sizes: bool) -> None:
    """The listings span several pages, begin at a start key, and select by prefix."""
    count, bucket = 100_000 if full_sizes else 2500, shell.create_bucket("listing")
    java_freon(shell, f"{OBJECT_STORE} ommg --operation CREATE_KEY -t 16 -v listing -b listing", count)

    def names(options: str) -> list[str]:
        return [key["name"] for key in json.loads(shell.run(f"sh key list {bucket} {options}"))]

    every = names(f"--length {2 * count}")
    assert len(every) == count
    assert every == sorted(set(every), key=str.encode)
    middle = every[count // 2]
    assert names(f"--start {middle} --length 1500") == every[count // 2 + 1 :][:1500]
    assert names(f"--prefix {middle[:-1]} --all") == [name for name in every if name.startswith(middle[:-1])]
