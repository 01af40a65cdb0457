"""Finds panics and diverged replicas in the logs of daemons."""

import pathlib


def violations(root: pathlib.Path) -> list[str]:
    """What no fault excuses: panics, and members of a Raft group that hold different rows."""
    found = []
    for log in root.glob("*.log"):
        lines = log.read_text(errors="replace").splitlines()
        for number, line in enumerate(lines):
            if "panicked at" in line:
                # The message is on the next line.
                found.append(f"{log.name}: {' '.join(lines[number : number + 2])}")
            elif "differ from those of" in line:
                found.append(f"{log.name}: {line}")
    return found
