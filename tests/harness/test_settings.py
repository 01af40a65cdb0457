"""The harness changes defaults in one place."""

import pathlib
import re

SIZE_OR_TIMER = re.compile(r"""["'](?:ozone|ozonide|hdds)\.[\w.-]+(?:["']: f?["']|=)\d+(?:ms|s|m|h|d|[KMG]?B)["']""")


def test_only_the_list_of_settings_changes_a_size_or_timer():
    found = {path.name for path in pathlib.Path(__file__).parent.glob("*.py") if SIZE_OR_TIMER.search(path.read_text())}
    assert found == {"settings.py"}
