"""A program that follows the guide to the Rust client compiles and runs."""

import pathlib
import shutil

from tests.harness.cluster import LocalWithGateways
from tests.harness.clusters import Clusters
from tests.harness.prerequisites import REPOSITORY, TARGET
from tests.harness.process import run

HSYNC = {"ozone.fs.hsync.enabled": "true", "ozone.hbase.enhancements.allowed": "true"}


def test_the_program_of_the_guide_compiles_and_runs(clusters: Clusters) -> None:
    """The package lies outside the workspace, as a user's does, so that no other crate enables a feature for it."""
    package, target = clusters.root / "program", TARGET / "released-program"
    shutil.copytree(pathlib.Path(__file__).with_name("program"), package, copy_function=shutil.copy)
    shutil.copy(REPOSITORY / "Cargo.lock", package)
    (package / "Cargo.toml").write_text((package / "Cargo.toml.in").read_text().replace("@REPO@", str(REPOSITORY)))
    run("cargo", "build", "--quiet", "--manifest-path", package / "Cargo.toml", "--target-dir", target)
    cluster = clusters.start(LocalWithGateways(clusters.binary, clusters.root, HSYNC | {"fs.trash.interval": "60"}))
    assert run(target / "debug/program", cluster.data_directory / "conf").stdout == "done\n"
