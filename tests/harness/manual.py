"""The commands of a page in docs/, so that a scenario runs what an operator reads."""

import pathlib
import re
import shlex
import textwrap

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"
# How the pages name the directory of a backup.
BACKUP = "/backup/ozone"


def listing(page: str, heading: str, block: int = 0, language: str = "sh") -> str:
    """One fenced block of a section."""
    sections = re.split(r"^##+ (.*)\n", (DOCS / page).read_text(), flags=re.MULTILINE)
    text = dict(zip(sections[1::2], sections[2::2], strict=True)).get(heading, "")
    blocks = re.findall(rf"^ *```{language}\n(.*?)^ *```", text, flags=re.MULTILINE | re.DOTALL)
    if block >= len(blocks):
        raise AssertionError(f"docs/{page} has no block {block} of commands under '{heading}'")
    return textwrap.dedent(blocks[block])


def commands(page: str, heading: str, block: int = 0) -> list[list[str]]:
    """The words of each command in one `sh` block of a section. Commands are separated by lines or by `&&`."""
    return [words for line in re.split(r"\n|&&", listing(page, heading, block)) if (words := shlex.split(line, comments=True))]


def java_client_settings() -> dict[str, str]:
    """The settings that the manual recommends so that Java clients soon stop waiting for a silent machine."""
    advice = (DOCS / "operate/failures.md").read_text().split("**Java clients wait")[1].split("\n\n")[0]
    return dict(re.findall(r"`([\w.]+)=(\w+)`", advice))
