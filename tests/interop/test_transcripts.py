"""Commands print what Java's client printed on a Java cluster: golden/transcripts, except for the answers in differences/.

To record: tests/run tests/interop/test_transcripts.py -k volume --record --conf DIRECTORY
"""

import getpass
import grp
import os
import time
from collections.abc import Callable

import pytest

from tests.harness.prerequisites import REPOSITORY
from tests.interop import transcript
from tests.interop.shell import HERE, READY_SECONDS_MAX, Shell

SETTINGS = {
    "tenant": {"ozone.om.multitenancy.enabled": "true", "ozone.om.tenant.dev.skip.ranger": "true"},
    "snapshot": {"ozone.om.snapshot.rename.allowed": "true"},
}


def run_directive(shell: Shell, variables: dict[str, str], verb: str, name: str, *rest: str) -> None:
    """Executes a `%` line of a transcript."""
    file = shell.work / name
    if verb == "let":
        variables.setdefault(name, " ".join(rest))
    elif verb == "diffs":
        end = time.monotonic() + READY_SECONDS_MAX
        while "IN_PROGRESS" in shell.attempt(f"sh snapshot listDiff {name}").out and time.monotonic() < end:
            time.sleep(0.1)
    elif verb == "random":
        shell.random_file(name, int(rest[0]))
    elif verb == "text":
        file.write_text(" ".join(rest) + "\n")
    elif verb == "lines":
        file.write_text("".join(f"line {number}\n" for number in range(1, int(rest[0]) + 1)))
    elif verb == "bytes":
        file.write_bytes(bytes.fromhex("".join(rest)))
    elif verb == "directory":
        file.mkdir()
    else:
        raise ValueError(f"unknown directive: {verb}")


def replay(shell: Shell, name: str, is_recording: bool) -> list[str]:
    """Returns all differences."""
    path, exceptions = REPOSITORY / f"golden/transcripts/{name}.txt", HERE / f"differences/{name}.txt"
    alternatives = transcript.parse(exceptions.read_text()) if exceptions.exists() else []
    user_and_group = (getpass.getuser(), grp.getgrgid(os.getgid()).gr_name)
    recorded, differences, variables = [], [], {"om": shell.cluster.om}
    for step in transcript.parse(path.read_text()):
        recorded += [*step.comments, step.line]
        words, stdin = step.command(variables)
        place = f"{path.name}:{step.number}: {step.line}"
        if step.is_directive and words[0] == "same":
            first, second = (shell.work / file for file in words[1:])
            if not second.exists() or first.read_bytes() != second.read_bytes():
                differences.append(f"{place}\nthe files differ")
        elif step.is_directive:
            run_directive(shell, variables, *words)
        elif is_recording:
            recorded += transcript.render(shell.call(words, stdin), user_and_group)
        else:
            answer = shell.call(words, stdin)
            difference = transcript.difference(step, answer, user_and_group, shell.name == "ours")
            allowed = (other for other in alternatives if other.line == step.line)
            if difference and all(transcript.difference(other, answer, user_and_group, False) for other in allowed):
                differences.append(f"{place}\n{difference}")
    if is_recording:
        path.write_text("\n".join(recorded) + "\n")
    return differences


@pytest.fixture
def check(start: Callable[..., Shell], client: str, pytestconfig: pytest.Config) -> Callable[[str], None]:
    """Replays or records a transcript on a cluster of its own."""
    option = pytestconfig.option
    if option.record and not (client == "java" and (option.conf or option.java_daemons)):
        pytest.fail("--record needs Java's client, and --conf or --java-daemons", pytrace=False)

    def run(name: str) -> None:
        if differences := replay(start(SETTINGS.get(name)), name, option.record):
            pytest.fail("\n\n".join(differences), pytrace=False)

    return run


@pytest.mark.clients("java", "ours")
@pytest.mark.parametrize("name", ["getconf", "volume", "bucket", "key", "fs", "fs-more", "sh-more", "tenant", "snapshot"])
def test_commands_match(check: Callable[[str], None], name: str) -> None:
    check(name)


@pytest.mark.clients("ours")
@pytest.mark.parametrize("name", ["fs-names", "fs-copies", "fs-trash", "fs-options", "sh-options"])
def test_edge_cases_match(check: Callable[[str], None], name: str) -> None:
    """These transcripts cover dots, globs, Unicode, existing targets, the trash, every option, and invalid numbers."""
    check(name)
