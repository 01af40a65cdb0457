"""Downloads, the cache, the audit, and what `ozone admin status` and `ozone check-migration` say about them."""

import json
import re
import shutil
import ssl
import subprocess

from tests.harness import ranger
from tests.harness.configuration import write_site
from tests.harness.ports import HOST, free_ports
from tests.harness.ranger import RangerAdmin, item, policy
from tests.ranger.guarded import SUPERUSER, Guarded

CACHE_FILE = f"ozone_{ranger.SERVICE}.json"
READS_VOLUME = ("sh", "volume", "info", "s3v")
FOR_ANN = policy("s3v", [item("ann", "read")])
SCRIPT = [{"type": "_expression", "values": ["IS_IN_GROUP('x')"]}]


def test_the_last_policies_stay_in_force_whatever_ranger_admin_does(start, admin):
    guarded = start(security={"policy.rest.client.read.timeoutMs": 500})
    guarded.enforce(FOR_ANN)
    for fault in RangerAdmin.FAULTS:
        admin.fault = fault
        guarded.await_polls()
        assert "WARNING failed to download Ranger's policies" in guarded.problems(), fault
        guarded.restart()
        guarded.run(*READS_VOLUME, user="ann")
        guarded.denied(*READS_VOLUME, user="bob")
    admin.fault = None
    guarded.enforce()
    guarded.denied(*READS_VOLUME, user="ann")
    assert guarded.problems() == ""


def test_without_policies_everything_is_denied_until_they_arrive(start, admin):
    guarded = start()
    guarded.enforce(FOR_ANN)
    admin.fault = "fails"
    shutil.rmtree(guarded.cache)
    guarded.restart()
    assert "has no Ranger policies" in guarded.denied(*READS_VOLUME, user="ann")
    assert "CRITICAL no Ranger policies" in guarded.problems()
    admin.fault = None
    guarded.await_polls()
    guarded.run(*READS_VOLUME, user="ann")


def test_a_leader_without_policies_gives_way_to_one_that_has_them(start, admin):
    guarded = start(oms=3)
    admin.fault = "fails"
    shutil.rmtree(guarded.cache / "om1")
    guarded.restart("om1")
    guarded.cluster.wait_for(
        "om1 has led", lambda: guarded.attempt("admin", "om", "transfer", "-n", "om1") and "cannot serve as leader" in guarded.cluster.log("om1")
    )
    guarded.cluster.wait_for("another leader", lambda: guarded.attempt(*READS_VOLUME).returncode == 0)


def test_a_follower_whose_downloads_fail_serves_no_reads(start, admin):
    guarded = start(oms=3)
    guarded.publish(FOR_ANN)
    guarded.cluster.wait_for("the cache", lambda: all("ann" in (guarded.cache / om / CACHE_FILE).read_text() for om in guarded.cluster.oms))
    guarded.configure({"policy.rest.url": f"http://{HOST}:{free_ports(1)}"})
    guarded.restart("om3")
    guarded.cluster.wait_for("om1", lambda: guarded.attempt("admin", "om", "transfer", "-n", "om1").returncode == 0)
    guarded.publish()
    guarded.cluster.wait_for("the revocation", lambda: all("ann" not in (guarded.cache / om / CACHE_FILE).read_text() for om in ("om1", "om2")))
    for _ in range(30):
        guarded.denied("-D", "ozone.client.follower.read.enabled=true", *READS_VOLUME, user="ann")


def test_a_deleted_service_takes_its_policies_along_also_across_a_restart(start, admin):
    guarded = start()
    guarded.enforce(FOR_ANN)
    admin.fault = "has no service"
    guarded.await_polls()
    guarded.denied(*READS_VOLUME, user="ann")
    admin.fault = "fails"
    guarded.restart()
    guarded.denied(*READS_VOLUME, user="ann")
    admin.fault = None
    guarded.await_polls()


def test_the_next_ranger_admin_is_asked_with_the_password(start, admin):
    login = {"policy.rest.client.username": "ozone", "policy.rest.client.password": "pw"}
    guarded = start(security={"policy.rest.url": f"http://{HOST}:{free_ports(1)}, {admin.url}/"} | login)
    guarded.enforce(FOR_ANN)
    guarded.run(*READS_VOLUME, user="ann")
    assert {authorization for _, authorization in admin.requests} == {"Basic b3pvbmU6cHc="}


def test_https_trusts_only_the_trust_store(clusters):
    def certificate(name: str) -> tuple[str, str]:
        key, pem = (str(clusters.root / f"{name}.{kind}") for kind in ("key", "pem"))
        names = ["-subj", f"/CN={name}", "-addext", f"subjectAltName=IP:{HOST}", "-addext", "basicConstraints=CA:FALSE"]
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", pem, *names], capture_output=True, check=True
        )
        subprocess.run(
            ["keytool", "-importcert", "-noprompt", "-file", pem, "-keystore", f"{pem}.jks", "-storetype", "JKS", "-storepass", "changeit"],
            check=True,
        )
        return pem, key

    def trust(pem: str) -> None:
        stores = {"xasecure.policymgr.clientssl.truststore": f"{pem}.jks", "xasecure.policymgr.clientssl.truststore.password": "changeit"}
        # Ranger's template sets these too, although they are not used here.
        unused = {"xasecure.policymgr.clientssl.keystore": "client.jks", "xasecure.policymgr.clientssl.keystore.password": "none"}
        write_site(guarded.cluster.root / "conf" / "om1", stores | unused, "ranger-policymgr-ssl.xml")

    context, own = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), certificate("admin")
    context.load_cert_chain(*own)
    guarded = Guarded(clusters, clusters.enter_context(RangerAdmin(tls=context)), {})
    guarded.configure({"policy.rest.ssl.config.file": "ranger-policymgr-ssl.xml"})
    guarded.publish(FOR_ANN)
    trust(certificate("another")[0])
    guarded.start()
    assert "certificate" in guarded.problems()
    trust(own[0])
    guarded.restart()
    guarded.run(*READS_VOLUME, user="ann")


def test_what_cannot_be_evaluated_grants_nothing_lifts_no_deny_and_is_named(start):
    guarded = start()
    allows = policy("s3v", [item("ann", "read", conditions=SCRIPT), item("bob cy dan", "read")], allowExceptions=[item("dan", conditions=SCRIPT)])
    denies = policy("s3?", deny=[item("bob", conditions=SCRIPT)])
    guarded.enforce(allows, denies)
    guarded.run(*READS_VOLUME, user="cy")
    assert "no Ranger policy allows it" in guarded.denied(*READS_VOLUME, user="ann") + guarded.denied(*READS_VOLUME, user="dan")
    assert "cannot be ruled out" in guarded.denied(*READS_VOLUME, user="bob")
    assert f"the policy {denies['id']} ({denies['name']}) has the condition _expression" in guarded.problems()


def test_tags_that_were_never_downloaded_are_critical_and_prevent_a_migration(start, admin):
    guarded = start()
    admin.rejected = "tags"
    admin.publish(ranger.policies_document([FOR_ANN], [policy("#PII", deny=[item("@public", "ozone:read")])]), tags=ranger.tags_document({}))
    guarded.await_polls()
    assert "cannot be ruled out" in guarded.denied(*READS_VOLUME, user="ann")
    assert re.search("(?i)critical.*no Ranger tags.*401", guarded.problems())
    check = [guarded.cluster.binary, "--config", guarded.cluster.root / "conf" / "om1", "check-migration"]
    assert "the tags, which the plugin has not cached" in subprocess.run(check, capture_output=True, text=True, check=False).stdout
    admin.rejected = None
    guarded.await_polls()
    guarded.run(*READS_VOLUME, user="ann")


def test_audit_records_obey_the_filters_and_outlast_an_outage_of_solr_and_a_restart(start, admin, clusters):
    directory = clusters.directory("audit")
    destinations = {
        "solr": "true",
        "solr.urls": admin.solr_url,
        "solr.batch.filespool.dir": directory / "spool",
        "file": "true",
        "file.dir": directory,
    }
    guarded = start(audit=destinations | {"hdfs": "true"})
    filters = f"[{{'accessResult': 'DENIED', 'isAudited': true}}, {{'users': ['{SUPERUSER}'], 'isAudited': false}}]"
    guarded.enforce(FOR_ANN, **{"ranger.plugin.audit.filters": filters})
    admin.fault = "fails"
    for user in ("ann", "bob", SUPERUSER):
        guarded.attempt(*READS_VOLUME, user=user)
    guarded.cluster.wait_for("status", lambda: "failed to write Ranger audit records to Solr" in guarded.problems())
    assert "no Ranger audit records are sent to xasecure.audit.destination.hdfs" in guarded.problems()
    guarded.cluster.down("om1")
    admin.fault = None
    guarded.cluster.start_daemon("om1")
    guarded.cluster.wait_for("Solr", lambda: any(it["reqUser"] == "bob" for it in admin.audit.values()))

    in_file = [json.loads(line) for line in (directory / "ozone_ranger_audit.log").read_text().splitlines()]
    for records in (in_file, admin.audit.values()):
        seen = [(it["reqUser"], it["access"], it["resource"], it["result"], it["policy"], it["cliIP"]) for it in records][-2:]
        assert seen == [("ann", "read", "s3v", 1, FOR_ANN["id"], HOST), ("bob", "read", "s3v", 0, -1, HOST)]


def test_the_check_before_a_migration_lists_every_obstacle(ozone, tmp_path):
    def check(*words: object) -> subprocess.CompletedProcess[str]:
        return subprocess.run([ozone, "--config", tmp_path, "check-migration", *words], capture_output=True, text=True, check=False)

    write_site(tmp_path, ranger.SETTINGS)
    ranger.write_plugin_files(tmp_path, {"policy.rest.url": "http://ranger:6080"})
    assert (check().returncode, "Ranger's policies; run this on" in check().stdout) == (0, True)

    write_site(tmp_path, ranger.SETTINGS | {"ozone.blacklist.users": "eve", "ozone.om.adress": "x"})
    security = {"policy.rest.url": "https://ranger:6182", "chained.services": "hive", "use.rangerGroups": "true", "ugi.initialize": "true"}
    ranger.write_plugin_files(tmp_path, security, {"kafka": "true"})
    stores = {"xasecure.policymgr.clientssl.truststore": "missing.jks", "xasecure.policymgr.clientssl.truststore.password": "changeit"}
    write_site(tmp_path, stores, "ranger-ozone-policymgr-ssl.xml")
    export = {
        "metaDataInfo": {},
        "policies": [policy("v/b/${{USER.dept}}/*", [item("ann")]), policy("v", [item("ann", conditions=SCRIPT)], zoneName="z")],
    }
    (tmp_path / "export.json").write_text(json.dumps(export), encoding="utf-16")
    done = check("--ranger-export", tmp_path / "export.json")
    assert done.returncode == 1
    for named in (
        "chained.services",
        "use.rangerGroups",
        "destination.kafka",
        "ugi.initialize",
        "missing.jks",
        "ozone.blacklist.users",
        "ozone.om.adress",
        "${{USER.dept}}",
        "_expression",
    ):
        assert named in done.stdout, done.stdout
