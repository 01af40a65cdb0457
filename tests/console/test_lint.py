"""The JavaScript of the console and of its tests. `--console-fix` formats it and applies the linter's safe fixes."""

import pathlib
import subprocess

import pytest

HERE = pathlib.Path(__file__).parent


def test_biome_accepts_the_format_and_finds_no_lint(node_modules: pathlib.Path, pytestconfig: pytest.Config) -> None:
    options = ["--error-on-warnings", *(["--write"] if pytestconfig.getoption("console_fix") else [])]
    subprocess.run([node_modules / ".bin/biome", "check", *options, ".", "../../crates/console/recon/assets"], cwd=HERE, check=True)


def test_the_front_end_has_no_type_error(node_modules: pathlib.Path) -> None:
    subprocess.run([node_modules / ".bin/tsc", "--project", HERE], check=True)
