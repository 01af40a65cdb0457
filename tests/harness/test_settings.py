"""The harness changes defaults in one place."""

import pathlib
import re

SIZE_OR_TIMER = re.compile(r"""["'](?:ozone|ozonide|hdds)\.[\w.-]+(?:["']: f?["']|=)\d+(?:ms|s|m|h|d|[KMG]?B)["']""")
CONTAINER_SIZE_OR_NO_ARCHIVE = re.compile(r"""scm\.container\.size(?!": None)|archive\.enabled\W+false""", re.IGNORECASE)


def test_only_the_list_of_settings_changes_a_size_or_timer():
    found = {path.name for path in pathlib.Path(__file__).parent.glob("*.py") if SIZE_OR_TIMER.search(path.read_text())}
    assert found == {"settings.py"}


def test_only_the_list_of_settings_changes_the_container_size_or_disables_the_archive():
    """Benchmarks are exempt, because some of them scale a large cluster down."""
    modules = (path for path in pathlib.Path(__file__).parents[1].glob("*/*.py") if path.parent.name != "bench")
    assert {path.name for path in modules if CONTAINER_SIZE_OR_NO_ARCHIVE.search(path.read_text())} == {"settings.py"}
