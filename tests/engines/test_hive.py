"""Hive on Tez writes, overwrites and reads partitioned ORC tables over hdfs://, one of them transactional.

With the same --seed, test_spark.py reports the same digest for the table `plain`.
"""

import random
import tarfile
from collections.abc import Callable

import pytest

from tests.engines import engine, tables
from tests.engines.tables import COLUMNS, Table
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import LAYOUTS

LAYOUT = f"{{table}} ({COLUMNS}) PARTITIONED BY (part STRING) STORED AS ORC"
# The metastore and Tez run inside HiveServer2. The warehouse and the scratch directory have their default paths.
SETTINGS = {
    "javax.jdo.option.ConnectionURL": "jdbc:derby:metastore;create=true",
    "hive.execution.engine": "tez",
    "hive.support.concurrency": "true",
    "hive.txn.manager": "org.apache.hadoop.hive.ql.lockmgr.DbTxnManager",
    "hive.server2.enable.doAs": "false",
    "hive.server2.logging.operation.enabled": "false",
    "hive.stats.column.autogather": "false",
    "hive.auto.convert.join": "false",
    "tez.local.mode": "true",
    "tez.local.mode.without.network": "true",
    "tez.ignore.lib.uris": "true",
    "tez.runtime.optimize.local.fetch": "true",
    "tez.runtime.io.sort.mb": "16",
}


def create_schema(site: engine.Site) -> None:
    scripts = site.root / "scripts/metastore/upgrade/derby"
    scripts.mkdir(parents=True)
    with tarfile.open(next(path for path in site.class_path.split(":") if path.endswith(".tar.gz"))) as archive:
        for member in archive:
            if "/upgrade/derby/" in member.name and (file := archive.extractfile(member)):
                (scripts / member.name.rsplit("/", 1)[1]).write_bytes(file.read())
    tool = site.java("org.apache.hadoop.hive.metastore.tools.schematool.MetastoreSchemaTool", "-dbType", "derby", "-initSchema")
    site.run("schema", "env", f"METASTORE_HOME={site.root}", *tool)


@pytest.mark.parametrize("layout", LAYOUTS)
def test_orc_tables_match_sqlite(clusters: Clusters, layout: str, seed: int, note: Callable[[str], None]) -> None:
    site, chance = engine.start(clusters, layout, "hive"), random.Random(seed)
    site.give(tables.SOURCE, "/user/hive/warehouse")
    site.write_xml("hive-site.xml", SETTINGS)
    create_schema(site)
    setup = [f"CREATE EXTERNAL TABLE source ({COLUMNS}, part STRING) ROW FORMAT DELIMITED FIELDS TERMINATED BY ',' LOCATION '{tables.SOURCE}'"]
    plain = Table("plain", f"CREATE TABLE {LAYOUT}", [*tables.WRITE_AND_OVERWRITE, tables.DROP_PARTITION])
    acid = Table("acid", f"CREATE TABLE {LAYOUT} TBLPROPERTIES ('transactional' = 'true')", [*tables.WRITE_AND_OVERWRITE, *tables.CHANGE_ROWS])
    note(tables.check(site, chance, "HiveSql", setup, [plain, acid]))
    tables.check_stored(site, "/user/hive/warehouse/plain")
