"""Spark writes, overwrites and reads partitioned Parquet and Iceberg tables over hdfs://.

With the same --seed, test_hive.py reports the same digest for the table `plain`.
"""

import random
from collections.abc import Callable

import pytest

from tests.engines import engine, tables
from tests.engines.tables import COLUMNS, Step, Table
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import LAYOUTS

CREATE = f"CREATE TABLE {{table}} ({COLUMNS}, part STRING) USING %s PARTITIONED BY (part)"
MAINTENANCE = [
    Step("CALL lake.system.rewrite_data_files(table => '{table}', options => map('rewrite-all', 'true'))", ""),
    Step("CALL lake.system.expire_snapshots(table => '{table}', older_than => TIMESTAMP '2200-01-01 00:00:00')", ""),
]


@pytest.mark.parametrize("layout", LAYOUTS)
def test_parquet_and_iceberg_tables_match_sqlite(clusters: Clusters, layout: str, seed: int, note: Callable[[str], None]) -> None:
    site, chance = engine.start(clusters, layout, "spark"), random.Random(seed)
    site.give("/data", "/warehouse", "/lake")
    setup = [f"CREATE TABLE source ({COLUMNS}, part STRING) USING csv LOCATION '{tables.SOURCE}'"]
    plain = Table("plain", CREATE % "parquet", [*tables.WRITE_AND_OVERWRITE, tables.DROP_PARTITION])
    iceberg = Table("lake.db.iceberg", CREATE % "iceberg", [*tables.WRITE_AND_OVERWRITE, *tables.CHANGE_ROWS, *MAINTENANCE])
    note(tables.check(site, chance, "SparkSql", setup, [plain, iceberg]))
    tables.check_stored(site, "/warehouse/plain")
    site.admin.run("fs", "-test", "-s", site.ofs("/lake/db/iceberg/metadata/version-hint.text"))
