"""The gate: the steps that every change must pass. The steps and their seeds are the same for every commit."""

import shlex

from scheduler import Step, needs

OZONE = '"$CARGO_TARGET_DIR/release/ozone"'


def pytest(*tests: str) -> str:
    """The command for folders, files or node ids below tests/."""
    return f'exec tests/run --seed="$seed" {shlex.join(f"tests/{test}" for test in tests)}'


def suite(name: str, *tests: str, cores: float = 1) -> Step:
    return Step(name, pytest(*tests), cores, minutes_max=30)


BUILD = Step("build", "cargo build --release --locked --bins")

# These run one after the other, and the first failure ends the run.
CHECKS = [
    Step("formatting", "cargo fmt --all --check\nrustfmt --check --edition 2024 {fuzz,tests/released/program}/src/main.rs tools/bindgen/src/lib.rs"),
    Step(
        "python",
        needs("command -v ruff", "ruff")
        + """files=$(git ls-files '*.py'; git grep -lE '^#!.*python' -- ':!*.py')
        ruff format --no-cache --check $files
        ruff check --no-cache $files
        mypy --cache-dir "$CARGO_TARGET_DIR/mypy" --strict --scripts-are-modules $(grep -vE '^tests/|/test_' <<<"$files")""",
    ),
    Step(
        "shell",
        needs("command -v shellcheck", "shellcheck")
        # SC1007 is excluded because it objects to empty assignments such as `a= b=`.
        + "shellcheck --severity=warning --exclude=SC1007 $(git grep -InE '^#!.*[/ ](ba)?sh$' | sed -n 's/:1:.*//p')",
    ),
    Step("go", needs("command -v gofmt", "gofmt") + "gofmt -d $(git ls-files '*.go') | { ! grep ''; }"),
    Step("javascript", pytest("console/test_lint.py")),
    Step("workflows", needs("command -v actionlint", "actionlint") + "actionlint"),
    Step("manual", needs("command -v mdbook", "mdbook") + 'mdbook build --dest-dir "$CARGO_TARGET_DIR/book"'),
    Step("harness", f"python3 -B -m unittest discover --quiet --buffer --start-directory .ci\n{pytest('harness', 'bench')} -n 2"),
    Step("licenses", needs("command -v cargo-deny", "cargo-deny") + "cargo-deny --locked check licenses sources"),
    Step("advisories", needs("timeout 60 cargo-deny fetch db 2>/dev/null", "the advisory database") + "cargo-deny --locked check advisories"),
    Step("clippy", "cargo clippy --release --locked --workspace --all-targets -- -D warnings"),
    # The tests are built first, because they fill the cores that the last crates of the binary leave idle.
    Step("build-tests", "cargo test --release --locked --no-run"),
    BUILD,
    Step("tests", "cargo test --release --locked --no-fail-fast"),
]

# These need the binary, and run side by side with the longest first. A test that judges latencies or needs an idle machine does not belong here.
SUITES = [
    suite("released-data", "released/test_data.py"),
    suite("released-programs", "released/test_programs.py"),
    suite(
        "java-clients",
        *(f"interop/test_transcripts.py::test_commands_match[java-{name}]" for name in ("volume", "bucket", "key")),
        "interop/test_keys.py::test_sizes_at_chunk_and_block_boundaries_read_back[java]",
        "interop/test_key_authentication.py::test_the_java_client_reads_with_a_delegation_token",
        "contract/test_file_systems.py::test_contract_tests_pass[ofs-fso]",
    ),
    suite("s3", *(f"s3/test_{name}.py" for name in ("buckets", "objects", "listings", "uploads", "versions", "access", "encryption"))),
    suite(
        "our-client",
        *(f"interop/test_transcripts.py::test_commands_match[ours-{name}]" for name in ("volume", "bucket", "key", "fs", "snapshot")),
        "interop/test_restarts.py::test_keys_survive_a_stop_and_a_crash_of_the_cluster[ours]",
    ),
    suite("ranger", "ranger/test_interfaces.py", "ranger/test_plugin.py", "ranger/test_engine.py"),
    suite("hdfs", "hdfs/test_clients.py::test_contract_tests_pass", "hdfs/test_contents.py"),
    suite(
        "block-volumes",
        "nbd/test_protocol.py::test_invalid_requests_get_nbd_errors",
        "nbd/test_clients.py::test_unflushed_writes_survive_a_server_crash",
        "nbd/test_operations.py::test_resize_diff_rollback_clone_and_rename_keep_the_data",
    ),
    suite("console", "console/test_browser.py::test_pages[login]", "console/test_browser.py::test_recon_api"),
    suite(
        "recovery",
        "faults/test_recovery.py::test_two_lost_oms_are_recovered_from_the_survivor",
        "faults/test_recovery.py::test_all_lost_scms_are_restored_from_a_backup",
        cores=0.5,
    ),
    suite(
        "simulation",
        "lockstep",
        *(f"simulation/test_{name}.py" for name in ("oracle", "command", "access", "objects", "status", "coverage")),
        "simulation/test_seeds.py::test_a_fixed_seed_is_clean",
    ),
    suite("quick-start", "deploy/test_quick_start.py", cores=0.5),
    suite("chart", "kubernetes/test_templates.py", cores=0.5),
    Step("package", f"tools/package archive --binary {OZONE}", cores=0.5),
]
