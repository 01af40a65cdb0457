"""Cargo's runner enables invariants, and does not report a hidden violation as a pass. For Python, see tests/harness/test_plugin.py."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# This script imitates a daemon that violates an invariant and catches the panic, so that it still exits with 0.
VIOLATE = '[ "$OZONIDE_CHECK_INVARIANTS" != 1 ] || echo lost a block >>"$OZONIDE_VIOLATIONS_FILE"'


class Runners(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def exit_code(self, *command):
        environment = {"PATH": os.environ["PATH"], "CARGO_TARGET_DIR": str(self.directory)}
        return subprocess.run(command, env=environment, capture_output=True, check=False).returncode

    def cargo(self, path, script, *arguments):
        program = self.directory / path
        program.parent.mkdir(exist_ok=True)
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
        return self.exit_code(ROOT / "tools/runner", program, *arguments)

    def test_cargo_checks_invariants_in_tests_but_not_in_benchmarks_or_programs(self):
        self.assertEqual([self.cargo("deps/a", VIOLATE), self.cargo("deps/a", VIOLATE, "--bench"), self.cargo("ozone", VIOLATE)], [1, 0, 0])

    def test_cargo_gets_the_exit_code_of_a_test(self):
        self.assertEqual([self.cargo("deps/a", f"exit {code}") for code in (0, 101)], [0, 101])
