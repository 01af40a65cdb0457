"""A named policy, a group, a disabled user, a stored guard, files that were appended to, one of them erasure-coded, and the root of a snapshot."""

import json

from tests.released.cluster import Released

READS = {"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::minutes/*"}}
LINES = [f"line {number}\n".encode() for number in range(12)]
LOGS = {"/vol6/replicated": "--type RATIS --replication THREE", "/vol6/coded": "--type EC --replication rs-3-2-1024k"}
SNAPSHOTTED = "/vol6/replicated"


def fill(cluster: Released) -> None:
    cluster.ozone("admin guard enable access-control")
    cluster.ozone("admin named-policy set minutes-reader", cluster.file(json.dumps(READS)))
    for user in ("erin", "frank"):
        cluster.ozone("admin user add", user)
        cluster.ozone("admin group add clerks", user)
    cluster.ozone("admin named-policy attach minutes-reader --group clerks")
    cluster.ozone("admin user disable frank")
    cluster.ozone("sh volume create /vol6")
    for bucket, replication in LOGS.items():
        cluster.ozone(f"sh bucket create {bucket} {replication}")
        cluster.webhdfs("PUT", f"{bucket}/log", "CREATE&data=true", LINES[0])
        for line in LINES[1:]:
            cluster.webhdfs("POST", f"{bucket}/log", "APPEND&data=true", line)
    cluster.webhdfs("PUT", SNAPSHOTTED, "SETPERMISSION&permission=711")
    cluster.ozone(f"sh snapshot create {SNAPSHOTTED} closed")
    cluster.webhdfs("PUT", SNAPSHOTTED, "SETPERMISSION&permission=755")


def check(cluster: Released) -> None:
    assert "named:minutes-reader" in cluster.ozone("admin policy list --group clerks")
    assert cluster.ozone("admin policy check erin s3:GetObject minutes/x").startswith("allowed")
    assert "is disabled" in cluster.admin.attempt("admin", "policy", "check", "frank", "s3:GetObject", "minutes/x", "--explain").stdout
    assert "access-control  enabled" in cluster.ozone("admin guard show")
    for bucket in LOGS:
        assert cluster.webhdfs("GET", f"{bucket}/log", "OPEN") == b"".join(LINES)
    assert json.loads(cluster.webhdfs("GET", f"{SNAPSHOTTED}/.snapshot/closed", "GETFILESTATUS"))["FileStatus"]["permission"] == "711"
