"""The parameters of a run."""

import dataclasses
from collections.abc import Sequence


@dataclasses.dataclass(frozen=True)
class Scenario:
    """`tests/run --help` describes the fields, as `--torture-FIELD`."""

    seconds: float
    oms: int = 1
    scms: int = 1
    datanodes: int = 3
    erasure_coded: bool = False
    archive: bool = False
    filling: bool = False
    fault: Sequence[str] = ()
    first: Sequence[str] = ()
    java: Sequence[str] = ()
    status: bool = False
    think_ms: int = 60
    key_bytes_max: int | None = None
    recovery_limit: int = 300
    disk_gb: int = 4
