"""The SQL that Spark and Hive both run on partitioned tables. After each statement, a table must hold the rows that SQLite computes."""

import collections
import dataclasses
import hashlib
import random
import sqlite3

from tests.engines.engine import Site

ROWS = 30_000
SOURCE = "/data/source"
COLUMNS = "id INT, amount BIGINT, note STRING"
# Engines escape the colon, the space and the slash in the name of a partition's directory.
PARTS = ["a", "b", "c", "2026-01-01 10:00/x"]
EVERYTHING = "SELECT id, amount, note, part FROM {table}"
TOTALS = "SELECT t.part, count(*), sum(t.amount), max(s.note) FROM {table} t JOIN source s ON t.id = s.id GROUP BY t.part"


@dataclasses.dataclass
class Step:
    sql: str
    # The same change for SQLite, if it is written differently.
    model: str | None = None


@dataclasses.dataclass
class Table:
    name: str
    create: str
    steps: list[Step]


def insert(condition: str) -> Step:
    rows = f"SELECT id, amount, note, part FROM source WHERE {condition}"
    return Step(f"INSERT INTO {{table}} PARTITION (part) {rows}", f"INSERT INTO {{table}} {rows}")


EVEN_OF_A = "FROM source WHERE part = 'a' AND id % 2 = 0"
THIRD_OF_OTHERS = f"SELECT id, -amount, note, part FROM source WHERE part IN ('b', '{PARTS[3]}') AND id % 3 = 0"
WRITE_AND_OVERWRITE = [
    insert(f"id < {ROWS // 2}"),
    insert(f"id >= {ROWS // 2}"),
    Step(
        f"INSERT OVERWRITE TABLE {{table}} PARTITION (part = 'a') SELECT id, amount * 2, note {EVEN_OF_A}",
        f"DELETE FROM {{table}} WHERE part = 'a'; INSERT INTO {{table}} SELECT id, amount * 2, note, part {EVEN_OF_A}",
    ),
    Step(
        f"INSERT OVERWRITE TABLE {{table}} PARTITION (part) {THIRD_OF_OTHERS}",
        f"DELETE FROM {{table}} WHERE part IN ('b', '{PARTS[3]}'); INSERT INTO {{table}} {THIRD_OF_OTHERS}",
    ),
]
DROP_PARTITION = Step("ALTER TABLE {table} DROP PARTITION (part = 'c')", "DELETE FROM {table} WHERE part = 'c'")
CHANGE_ROWS = [Step("UPDATE {table} SET amount = amount + 1 WHERE id % 5 = 0"), Step("DELETE FROM {table} WHERE id % 7 = 0")]


def load_source(site: Site, chance: random.Random) -> sqlite3.Connection:
    """Stores random rows in the model, and over ofs:// as a text file of several HDFS blocks."""
    rows = [(number, chance.randrange(10**9), chance.randbytes(32).hex(), chance.choice(PARTS)) for number in range(ROWS)]
    (site.root / "rows.csv").write_text("".join(",".join(map(str, row)) + "\n" for row in rows))
    site.admin.run("fs", "-mkdir", "-p", site.ofs(SOURCE))
    site.admin.run("fs", "-put", str(site.root / "rows.csv"), site.ofs(SOURCE))
    model = sqlite3.connect(":memory:")
    model.execute("CREATE TABLE source (id, amount, note, part)")
    model.executemany("INSERT INTO source VALUES (?, ?, ?, ?)", rows)
    return model


def check(site: Site, chance: random.Random, driver: str, setup: list[str], tables: list[Table]) -> str:
    """Returns a digest of each table. `driver` is a Java class that runs a file of statements, and prints each row after its statement's index."""
    model, statements = load_source(site, chance), list(setup)
    # By the index of a query: its table, the change before it, and its rows.
    expected: dict[int, tuple[str, str, list[str]]] = {}
    for table in tables:
        statements.append(table.create.format(table=table.name))
        model.executescript("DROP TABLE IF EXISTS model; CREATE TABLE model (id, amount, note, part)")
        for step in table.steps:
            statements.append(change := step.sql.format(table=table.name))
            model.executescript((step.sql if step.model is None else step.model).format(table="model"))
            for query in [EVERYTHING, TOTALS] if step is table.steps[-1] else [EVERYTHING]:
                rows = sorted("\t".join(map(str, row)) for row in model.execute(query.format(table="model")))
                expected[len(statements)] = (table.name, change, rows)
                statements.append(query.format(table=table.name))
    (site.root / "statements.sql").write_text("\n".join(statements))
    site.compile(f"{driver}.java")
    returned = collections.defaultdict(list)
    for line in site.run("engine", *site.java(driver, "statements.sql")).splitlines():
        index, _, row = line.partition("\t")
        returned[index].append(row)
    digests = {table.name: hashlib.sha256() for table in tables}
    for at, (name, change, rows) in expected.items():
        found = sorted(returned[str(at)])
        assert found == rows, f"after {change}, {statements[at]} returned {len(found)} rows for {len(rows)}: {sorted({*found} ^ {*rows})[:3]}"
        digests[name].update("\n".join(found).encode())
    return "; ".join(f"{table.name}: {len(table.steps)} statements, digest {digests[table.name].hexdigest()[:16]}" for table in tables)


def check_stored(site: Site, directory: str) -> None:
    """The table is in the cluster, with the partitions that DROP_PARTITION leaves and without staging directories."""
    found = sorted(line.rsplit("/", 1)[1] for line in site.admin.run("fs", "-ls", "-C", site.ofs(directory)).splitlines())
    assert [name for name in found if name != "_SUCCESS"] == ["part=2026-01-01 10%3A00%2Fx", "part=a", "part=b"]
