"""The published Java client, writing while something else happens."""

import hashlib
import random
import threading
import time

from tests.harness import clients


class Writer(threading.Thread):
    """Puts keys, one after the other, until told to stop."""

    def __init__(self, conf, work, bucket, sizes, pause=1):
        super().__init__(daemon=True)
        self.client = clients.JavaClient(conf, work)
        self.work = work
        self.bucket = bucket
        self.sizes = sizes
        self.pause = pause
        self.random = random.Random(1)
        self.acknowledged = {}
        self.failed = []
        self.times = []
        self.stopping = False
        self.error = None

    def run(self):
        try:
            while not self.stopping:
                self.put(len(self.acknowledged) + len(self.failed))
                time.sleep(self.pause)
        except Exception as error:  # noqa: BLE001
            self.error = error

    def put(self, number):
        data = self.random.randbytes(self.sizes[number % len(self.sizes)])
        file = self.work / "data"
        file.write_bytes(data)
        began = time.monotonic()
        answer = self.client(["sh", "key", "put", f"{self.bucket}/k{number:04}", str(file)])
        self.times.append((began, time.monotonic()))
        if answer.code == 0:
            self.acknowledged[f"k{number:04}"] = hashlib.sha256(data).hexdigest()
        else:
            self.failed.append((f"k{number:04}", answer.err.strip()[-300:]))

    def until(self, count, seconds):
        """Waits until as many keys are acknowledged."""
        end = time.monotonic() + seconds
        while len(self.acknowledged) < count and time.monotonic() < end and not self.error:
            time.sleep(0.2)
        return len(self.acknowledged) >= count

    def longest(self, since):
        """Longest time of one key since then, in seconds."""
        return max((end - began for began, end in self.times if end > since), default=0)
