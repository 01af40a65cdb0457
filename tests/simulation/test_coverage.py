"""Every subcommand and every operation of the OM has an action that `covers` it, or a reason in uncovered.toml."""

import collections
import pathlib
import re
import subprocess
import tomllib

import pytest

from tests.harness.prerequisites import REPOSITORY
from tests.simulation import catalog

REASONS = tomllib.loads(pathlib.Path(__file__).with_name("uncovered.toml").read_text())["uncovered"]
EXCUSED = collections.Counter(name for entry in REASONS for name in entry["names"])


def subcommands(ozone: pathlib.Path) -> set[str]:
    """All subcommands, without aliases. They come from the completion script, which includes hidden ones but not those of `ozone fs`."""
    script = subprocess.check_output([ozone, "completion", "bash"], text=True)
    paths, parents = {"ozone": ""}, set()
    for parent, word, child in sorted(re.findall(r'^ +(\w+),([\w-]+)\)\n +cmd="(\w+)"', script, re.MULTILINE)):
        is_alias = child != "__subcmd__".join([parent, *word.split("-")])
        if parent in paths and word != "help" and not is_alias:
            paths[child] = f"{paths[parent]} {word}".strip()
            parents.add(parent)
    usage = subprocess.check_output([ozone, "fs", "-usage"], text=True)
    leaves = {path for name, path in paths.items() if name not in parents} - {"fs"}
    return leaves | {f"fs {word}" for word in re.findall(r"^\t\[(-\w+)", usage, re.MULTILINE)}


def operations() -> set[str]:
    """The values of `Operation::name`."""

    def names(file: str, block: str, name: str) -> list[str]:
        return re.findall(name, re.findall(block, (REPOSITORY / file).read_text(), re.DOTALL)[0], re.MULTILINE)

    return {
        *names("proto/OmClientProtocol.proto", r"\nenum Type \{.*?\}", r"^\s*(\w+)\s*= \d+"),
        *names("crates/om-proto/src/extended.rs", r"fn kind\(.*?\n    \}", r'"(\w+)"'),
        *names("crates/om/om-core/src/rules/operation.rs", r"fn name\(.*?\n    \}", r'"(\w+)"'),
    }


def covered() -> set[str]:
    """The subcommands and operations that the features cover. A feature that no seed draws or needs covers nothing."""
    drawn = catalog.with_needs(name for name, feature in catalog.features().items() if feature.CHANCE)
    by_actions = {name for feature in drawn for action in catalog.actions(feature).values() for name in action.covers}
    return by_actions.union(*(catalog.features()[feature].COVERS for feature in drawn))


@pytest.fixture(scope="module")
def existing(ozone: pathlib.Path) -> set[str]:
    return subcommands(ozone) | operations()


def test_every_subcommand_and_operation_has_an_action_or_a_reason(existing: set[str]) -> None:
    missing = sorted(existing - covered() - EXCUSED.keys())
    assert not missing, f"write an action that covers these, or give a reason in uncovered.toml: {missing}"


def test_actions_and_reasons_name_only_what_exists(existing: set[str]) -> None:
    unknown = sorted((covered() | EXCUSED.keys()) - existing)
    assert not unknown, f"no such subcommand or operation: {unknown}"


def test_a_reason_goes_when_it_is_no_longer_needed() -> None:
    needless = sorted(covered() & EXCUSED.keys() | {name for name, count in EXCUSED.items() if count > 1})
    assert not needless, f"these have an action or another reason: {needless}"


def test_no_reason_is_empty() -> None:
    assert all(entry["reason"].strip() and entry["names"] for entry in REASONS)
