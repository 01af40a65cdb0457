"""Random requests over random policies, roles, zones and tags get the answers of Ranger 2.8.0's own engine."""

import collections
import json
import pathlib
import subprocess

from tests.ranger.jars import HERE, ranger_jars
from tests.ranger.random_service import Generator

SERVICES = 250
REQUESTS_PER_SERVICE = 400


def write_service(directory: pathlib.Path, seed: int) -> pathlib.Path:
    generator = Generator(seed)
    directory.mkdir()
    for name, document in (("service", generator.policies()), ("service_roles", generator.roles()), ("service_tag", generator.tags())):
        (directory / f"{name}.json").write_text(json.dumps(document))
    (directory / "requests.jsonl").write_text("".join(f"{json.dumps(generator.request())}\n" for _ in range(REQUESTS_PER_SERVICE)))
    return directory


def test_verdict_policy_zone_and_audit_equal_those_of_ranger(ozone, tmp_path, seed, note):
    directories = [write_service(tmp_path / str(number), number) for number in range(seed, seed + SERVICES)]
    java = ["java", "-Dfile.encoding=UTF-8", "-Duser.timezone=UTC", "-cp", ranger_jars(), HERE / "Judge.java", *directories]
    judged = subprocess.run(java, capture_output=True, text=True, check=False)
    assert judged.returncode == 0, judged.stderr[-3000:]

    differences, seen = [], collections.Counter()
    for directory in directories:
        requests = (directory / "requests.jsonl").read_text()
        command = [ozone, "debug", "ranger", "batch", directory / "service.json"]
        ours = subprocess.run(command, input=requests, capture_output=True, text=True, check=False)
        assert (ours.returncode, ours.stderr) == (0, "")
        theirs = (directory / "verdicts.jsonl").read_text()
        for request, own, expected in zip(*(map(json.loads, text.splitlines()) for text in (requests, ours.stdout, theirs)), strict=True):
            seen["allowed" if expected["allowed"] else "denied by a policy" if expected["policy"] >= 0 else "without a policy"] += 1
            seen["in a zone"] += bool(expected["zone"])
            if own != expected:
                differences.append(f"{directory}: {request}: {own}, but Ranger has {expected}")
    note(f"{dict(seen)}")
    assert not differences, f"{len(differences)} differ:\n" + "\n".join(differences[:20])
    assert min(seen.values()) > SERVICES * REQUESTS_PER_SERVICE / 20, seen
