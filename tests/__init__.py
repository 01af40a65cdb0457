"""The tests that run the `ozone` program. Start them with `tests/run`; see docs/development/testing.md.

pytest.ini loads this package as a plugin, so that all of its modules get pytest's assertions, and all options exist whichever tests
are selected. A suite declares options of its own with `pytest_addoption` in its `options.py`.
"""

import pathlib

_SUITES_WITH_OPTIONS = sorted({path.parent.name for path in pathlib.Path(__file__).parent.glob("*/options.py")} - {"harness"})

pytest_plugins = ["tests.harness.plugin", "tests.lockstep.plugin", *(f"tests.{suite}.options" for suite in _SUITES_WITH_OPTIONS)]
