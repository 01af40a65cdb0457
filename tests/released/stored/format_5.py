"""Access keys, a role, enforced modes with an ACL and an attribute, truncated and concatenated files, an attached disk, and the OM's archive."""

import json
import urllib.error

import pytest

from tests.released.cluster import Released

HOME = "/vol5/home"
CUT = f"{HOME}/d/cut"
READS = {"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::minutes/*"}}
TRUST = {"Statement": {"Effect": "Allow", "Principal": {"AWS": "dave"}, "Action": "sts:AssumeRole"}}
SECOND_KEY = {"secret": "second-test-secret", "expires": "2090-01-31", "policy": READS}
MANIFEST = {
    "users": {"dave": {"secret": "first-test-secret", "keys": {"nightly": SECOND_KEY}}},
    "roles": {"auditor": {"trust": TRUST, "policies": {"reads": READS}}},
    "buckets": {"minutes": {"owner": "dave"}},
}


def fill(cluster: Released) -> None:
    cluster.ozone("admin apply", cluster.file(json.dumps(MANIFEST)))
    cluster.ozone("sh volume create /vol5")
    cluster.ozone(f"sh bucket create {HOME}")
    cluster.ozone(f"sh bucket permissions enable {HOME}")
    for name in ("cut", "joined", "tail"):
        cluster.webhdfs("PUT", f"{HOME}/d/{name}", "CREATE&data=true&permission=640", f"{name} 0123456789".encode())
    cluster.ozone(f"sh snapshot create {HOME} whole")
    cluster.webhdfs("POST", f"{HOME}/d/joined", f"CONCAT&sources={HOME}/d/tail")
    cluster.webhdfs("POST", CUT, "TRUNCATE&newlength=6")
    cluster.webhdfs("PUT", CUT, "SETOWNER&owner=dave&group=hr")
    cluster.webhdfs("PUT", CUT, "MODIFYACLENTRIES&aclspec=user:bob:r--")
    cluster.webhdfs("PUT", CUT, "SETXATTR&xattr.name=user.shelf&xattr.value=three&flag=CREATE")
    cluster.ozone("sh bucket create /vol5/vms")
    cluster.ozone("disk create /vol5/vms/db --size 4MB")
    cluster.ozone("disk attach /vol5/vms/db")


def check(cluster: Released) -> None:
    assert "2090" in cluster.ozone("admin access-key list --user dave")
    assert cluster.ozone("admin policy check --role auditor s3:GetObject minutes/x").startswith("allowed")
    assert cluster.webhdfs("GET", CUT, "OPEN", user="dave") == cluster.webhdfs("GET", CUT, "OPEN", user="bob") == b"cut 01"
    with pytest.raises(urllib.error.HTTPError, match="403"):
        cluster.webhdfs("GET", CUT, "OPEN", user="carol")
    assert b"three" in cluster.webhdfs("GET", CUT, "GETXATTRS&encoding=text")
    assert cluster.webhdfs("GET", f"{HOME}/.snapshot/whole/d/cut", "OPEN") == b"cut 0123456789"
    assert cluster.webhdfs("GET", f"{HOME}/d/joined", "OPEN") == b"joined 0123456789tail 0123456789"
    assert "--force" in cluster.admin.attempt("disk", "attach", "/vol5/vms/db").stderr
    cluster.admin.run(f"-Dozone.metadata.dirs={cluster.data_directory}/om", "admin", "archive", "test")
