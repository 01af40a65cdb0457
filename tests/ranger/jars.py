"""The jars of Ranger 2.8.0, and the Java sources of this folder."""

import functools
import json
import pathlib
import shutil
import zipfile

from tests.harness.hadoop_jars import class_path
from tests.harness.prerequisites import Unavailable
from tests.harness.ranger import Json

HERE = pathlib.Path(__file__).parent


@functools.cache
def ranger_jars() -> str:
    jars = shutil.which("java") and class_path(HERE / "pom.xml")
    if not jars:
        raise Unavailable("Ranger's engine needs a JDK 17, Maven, and its jars from Maven Central")
    return jars


def installed_definition(service: str) -> Json:
    """The service definition that Ranger Admin installs."""
    jar = next(jar for jar in ranger_jars().split(":") if "ranger-plugins-common" in jar)
    return json.loads(zipfile.Path(jar, f"service-defs/ranger-servicedef-{service}.json").read_text())
