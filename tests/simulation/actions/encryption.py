"""A bucket with default encryption: S3 serves its objects, and every other interface returns an error instead of ciphertext."""

import base64
import random

from tests.simulation.actions.file_systems import FileSystems
from tests.simulation.actions.objects import NAMES, NOT_FOUND, Objects
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.object_store import xml
from tests.simulation.clients.shell import shell
from tests.simulation.oracle.objects import Key, content
from tests.simulation.outcomes import Violation

BUCKET = "encrypted"
ADVICE = "through the S3 gateway"
RULE = xml(ServerSideEncryptionConfiguration=xml(Rule=xml(ApplyServerSideEncryptionByDefault=xml(SSEAlgorithm="AES256"))))


class Encryption(Feature):
    # An OM of the previous release lets other clients pass.
    NAME, CHANCE, NEEDS, EXCLUDES, GATEWAYS = "encryption", 0.15, ("ofs",), ("upgrade", "other-settings", "site-guards"), ("s3g",)

    def configure(self) -> None:
        (file := self.site.root / "master.keys").touch(mode=0o600)
        file.write_text(f"first = {base64.b64encode(bytes(range(32))).decode()}\n")
        self.site.configure_all({"ozonide.s3.encryption.keys.file": file})

    def start(self) -> None:
        self.run.ozone("sh", "bucket", "create", f"/s3v/{BUCKET}", "--layout", "fso")
        objects = self.objects = Objects(self.run)
        objects.adopt({BUCKET: {name: Key(BUCKET, name) for name in NAMES}})
        objects.s3.send("PUT", f"/{BUCKET}?encryption", RULE)
        objects.write(objects.buckets[BUCKET][NAMES[0]], objects.sizes.near(140_000))
        self.run.load(f"{self.NAME} client", 2, self.use_s3)

    @action(weight=4)
    def use_s3(self, choice: random.Random) -> None:
        it = self.objects
        choice.choice([it.put, it.put, it.copy, it.get, it.get_range, it.delete])(choice)

    @action()
    def upload_parts(self, choice: random.Random) -> None:
        self.objects.upload_parts(choice)

    @action()
    def copy_whole(self, choice: random.Random) -> None:
        self.objects.shell_copy(choice)

    @action(weight=2)
    def use_other_interface(self, choice: random.Random) -> None:
        path, client = f"/s3v{self.objects.choose_target(choice).name}", choice.choice(self.run.feature(FileSystems).clients)
        try:
            match choice.randrange(3):
                case 0:
                    # An empty object has no bytes that could be wrong.
                    if not client.read(path):
                        return
                case 1:
                    client.put(path, content(1000))
                case _:
                    if shell(self.run, "sh", "key", "cat", path, refusals=[NOT_FOUND, ADVICE]).refusal:
                        return
        except Refused:
            return
        raise Violation("bytes: an interface ignores the encryption of a bucket", f"{path} through {type(client).__name__} or the shell")

    def roll_back(self, since: float) -> None:
        self.objects.roll_back(since)

    def verify(self) -> None:
        self.objects.verify()

    def delete_all(self) -> None:
        self.objects.delete_all()
