"""What starts tests enables invariants, and reports neither a hidden violation nor a skip as a pass."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# A daemon that catches the panic.
VIOLATE = '[ "$OZONIDE_CHECK_INVARIANTS" != 1 ] || echo lost a block >>"$OZONIDE_VIOLATIONS_FILE"'


class Runners(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def exit_code(self, *command):
        environment = {"PATH": os.environ["PATH"], "PYTHONPATH": f"{ROOT}/tests/interop:{self.directory}", "PYTHONDONTWRITEBYTECODE": "1"}
        environment["CARGO_TARGET_DIR"] = str(self.directory)
        return subprocess.run(command, env=environment, capture_output=True, check=False).returncode

    def cargo(self, path, script, *arguments):
        program = self.directory / path
        program.parent.mkdir(exist_ok=True)
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
        return self.exit_code(ROOT / "tools/runner", program, *arguments)

    def suite(self, body):
        return self.exit_code(sys.executable, "-c", f"import os, sys, suite\ndef main(): {body}\nsuite.run(main)")

    def test_cargo_checks_invariants_in_tests_but_not_in_benchmarks_or_programs(self):
        self.assertEqual([self.cargo("deps/a", VIOLATE), self.cargo("deps/a", VIOLATE, "--bench"), self.cargo("ozone", VIOLATE)], [1, 0, 0])

    def test_cargo_gets_the_exit_code_of_a_test(self):
        self.assertEqual([self.cargo("deps/a", f"exit {code}") for code in (0, 101)], [0, 101])

    def test_a_hidden_violation_fails_a_suite_however_it_ends(self):
        for end, code in (("pass", 0), ("sys.exit(0)", 0), ("return 69", 69), ("raise suite.Unavailable()", 69)):
            self.assertEqual([self.suite(end), self.suite(f"os.system({VIOLATE!r}); {end}")], [code, 1], end)

    def test_a_misspelt_name_is_a_usage_error(self):
        for program in ("s3/run", "interop/side-by-side", "interop/run", "contract/run", "hdfs/run", "nbd/run", "deploy/run", "console/run"):
            self.assertEqual(self.exit_code(ROOT / "tests" / program, "misspelt"), 2, program)

    def test_s3_tests_pass_only_if_all_of_them_ran(self):
        passes, skips, fails = "def test_a(self): pass", "def test_b(self): self.skipTest('')", "def test_c(self): self.fail()"
        for methods, code in (([passes], 0), ([passes, skips], 69), ([skips, fails], 1), (["pass"], 1)):
            (self.directory / "sample.py").write_text("\n  ".join(["import unittest\nclass Sample(unittest.TestCase):", *methods]))
            self.assertEqual(self.exit_code(sys.executable, ROOT / "tests/s3/strict_unittest.py", "sample"), code, methods)
