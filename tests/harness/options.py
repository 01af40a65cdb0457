"""What the command line says about the clusters of a test."""

import dataclasses
import pathlib


@dataclasses.dataclass(frozen=True)
class Options:
    """`tests/run --help` describes the fields. `root` is the work directory."""

    binary: pathlib.Path
    root: pathlib.Path
    ha: bool = False
    java: bool = False
    bytes_max: int = 100_000_000
    patience: int = 120
    seed: int = 1
    settings: dict[str, str] = dataclasses.field(default_factory=dict)
    on_hosts: bool = False
    # Whether the daemons keep their default timers. They do in a test that is marked `virtual`, even if it runs in real time.
    default_timers: bool = False
