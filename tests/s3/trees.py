"""Listings of a random tree, whose small subdirectories the Ozone Manager sends along with their parent."""

import random
from concurrent.futures import ThreadPoolExecutor

from tests.s3.cases import SEED, Case, listing

# As directories, these sort differently by name and by full name.
SEGMENTS = ["a", "a-b", "a.c", "a0", "b", "b c", "ü"]


class RandomTree(Case):
    layout = "FILE_SYSTEM_OPTIMIZED"

    def test_every_page_size_prefix_and_marker_lists_the_same_names(self):
        chance = random.Random(SEED)
        keys = {"/".join([*chance.choices(SEGMENTS, k=chance.randrange(5)), chance.choice(SEGMENTS) + ".f"]) for _ in range(200)}
        # A directory that is too large to be sent along, one that is too deep, and empty ones.
        keys |= {f"a/large/{n}" for n in range(140)} | {"b/" + "deep/" * 20 + "f", "a/empty/", "empty/"}
        keys = sorted(keys)
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda key: self.s3.put_object(Bucket=self.bucket, Key=key), keys))
        self.assertEqual(self.names(), (keys, []))
        for _ in range(40):
            prefix, marker = (chance.choice(keys)[: chance.randrange(length)] for length in (5, 12))
            size, delimiter = chance.choice([5, 20, 150, 1000]), chance.choice(["", "", "", "/", "b/"])
            with self.subTest(prefix=prefix, marker=marker, size=size, delimiter=delimiter):
                expected = tuple([name for name in names if name > marker] for names in listing(keys, prefix, delimiter))
                self.assertEqual(self.names(size=size, Prefix=prefix, Delimiter=delimiter, StartAfter=marker), expected)
