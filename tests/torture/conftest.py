import dataclasses
import pathlib

import pytest

from tests.torture.scenario import Scenario


@pytest.fixture
def scenario(request: pytest.FixtureRequest) -> Scenario:
    """The test's parameter, with the options applied."""
    options = request.config.option
    given = {field.name: value for field in dataclasses.fields(Scenario) if (value := getattr(options, f"torture_{field.name}", None)) is not None}
    implied = ({"oms": 3, "scms": 3} if options.ha else {}) | ({"first": ()} if options.torture_fault else {})
    return dataclasses.replace(request.param, **implied | given)


@pytest.fixture
def programs(pytestconfig: pytest.Config, ozone: pathlib.Path) -> pathlib.Path:
    """The directory of the load generators."""
    return pytestconfig.option.torture_programs or ozone.parent
