"""The S3 operations that need XML, several requests, or a slow client."""

import base64
import contextlib
import hashlib
import http.client
import time
import urllib.parse
from collections.abc import Collection, Iterable, Iterator, Mapping
from xml.etree import ElementTree

from tests.harness import sigv4
from tests.simulation.clients.s3 import S3, Response
from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX
from tests.simulation.outcomes import Failed, Violation

Element = ElementTree.Element
PIECES = 5


def xml(**elements: object) -> str:
    return "".join(f"<{name}>{value}</{name}>" for name, value in elements.items())


def parse(body: bytes) -> Element:
    return ElementTree.fromstring(body.strip().replace(b' xmlns="', b' namespace="'))


def text(element: Element, path: str) -> str:
    return element.findtext(path, "")


class ObjectStore(S3):
    def send(
        self, method: str, path: str, document: str, headers: Mapping[str, str] | None = None, refusals: Collection[int] = (), copied_bytes: int = 0
    ) -> Response:
        """Sends a request and checks the body of the response too, because copies, completions and batches can fail after the status 200."""
        digest = {"content-md5": base64.b64encode(hashlib.md5(document.encode()).digest()).decode()} if document else {}
        with self.run.request(f"{method} {path}", writes=self.blocks_of(copied_bytes)):
            response = self.call(method, path, document.encode(), {**digest, **(headers or {})}, refusals, copied_bytes=copied_bytes)
            if response.status == 200 and b"<Error" in response.body:
                raise Failed(f"{method} {path}: {response.body.strip()[:400]!r}")
        return response

    def pages(self, bucket: str, query: dict[str, object], markers: Mapping[str, str]) -> Iterator[Element]:
        """The elements of all pages of a listing. `markers` maps each parameter for the next page to the element that has its value."""
        while True:
            page = parse(self.call("GET", f"/{bucket}?{urllib.parse.urlencode(query)}").body)
            yield from page
            if text(page, "IsTruncated") != "true":
                return
            query = query | {parameter: text(page, element) for parameter, element in markers.items()}

    def sizes(self, bucket: str, prefix: str = "", page_size: int = 1000, by_directory: bool = False) -> dict[str, int]:
        """The size of each object by its key. Directory markers are left out."""
        query = {"list-type": 2, "prefix": prefix, "max-keys": page_size, **({"delimiter": "/"} if by_directory else {})}
        elements = list(self.pages(bucket, query, {"continuation-token": "NextContinuationToken"}))
        objects = [(text(it, "Key"), int(text(it, "Size"))) for it in elements if it.tag == "Contents"]
        directories = [text(it, "Prefix") for it in elements if it.tag == "CommonPrefixes"]
        for names in ([name for name, _ in objects], directories):
            if names != sorted(set(names)):
                raise Violation("bytes: a listing is out of order", f"/{bucket}/{prefix}: {names}")
        for directory in directories:
            objects += self.sizes(bucket, directory, page_size, by_directory).items()
        return {name: size for name, size in objects if not name.endswith("/")}

    def versions(self, bucket: str, prefix: str = "", page_size: int = 1000) -> list[Element]:
        markers = {"key-marker": "NextKeyMarker", "version-id-marker": "NextVersionIdMarker"}
        elements = self.pages(bucket, {"versions": "", "prefix": prefix, "max-keys": page_size}, markers)
        return [it for it in elements if it.tag in ("Version", "DeleteMarker")]

    def uploads(self, bucket: str) -> list[str]:
        """The path and query of each incomplete multipart upload in the bucket."""
        elements = self.pages(bucket, {"uploads": ""}, {"key-marker": "NextKeyMarker", "upload-id-marker": "NextUploadIdMarker"})
        return [f"/{bucket}/{text(it, 'Key')}?uploadId={text(it, 'UploadId')}" for it in elements if it.tag == "Upload"]

    def begin_upload(self, path: str) -> str:
        return f"{path}?uploadId={text(parse(self.call('POST', f'{path}?uploads').body), 'UploadId')}"

    def delete_many(self, bucket: str, keys: Iterable[str]) -> None:
        if objects := "".join(xml(Object=xml(Key=key)) for key in keys):
            self.send("POST", f"/{bucket}?delete", xml(Delete=objects))

    def empty(self, bucket: str) -> None:
        for upload in self.uploads(bucket):
            self.call("DELETE", upload, refusals=[404])
        self.delete_many(bucket, self.sizes(bucket))

    def set_lifecycle(self, bucket: str, actions_by_prefix: Mapping[str, str]) -> None:
        rules = [xml(Rule=xml(Status="Enabled", Filter=xml(Prefix=prefix)) + actions) for prefix, actions in actions_by_prefix.items()]
        self.send("PUT", f"/{bucket}?lifecycle", xml(LifecycleConfiguration="".join(rules)))

    @contextlib.contextmanager
    def transfer(self, method: str, path: str, body: bytes, seconds: float) -> Iterator[http.client.HTTPConnection]:
        """Sends the headers of a request, and yields the connection for the rest. The caller may pause for `seconds` in total."""
        site, what = self.run.site, f"slow {method} {path} with {len(body)} bytes"
        headers = sigv4.signed_headers(self.address, method, path, *site.s3_credentials, body, {"content-length": str(len(body))})
        connection = self.connection()
        self.run.log(f"{what} for {seconds} s")
        with self.run.request(what, seconds + UNDISTURBED_SECONDS_MAX, self.blocks_of(len(body))), contextlib.closing(connection):
            try:
                connection.request(method, path, headers=headers)
                yield connection
            except (OSError, http.client.HTTPException) as error:
                raise Failed(f"{what}: {error!r}") from None

    def put_slowly(self, path: str, body: bytes, seconds: float, pieces: int = PIECES) -> None:
        """Spreads the body over `seconds`. If `pieces` is less than `PIECES`, the client disconnects before the body is complete."""
        with self.transfer("PUT", path, body, seconds) as connection:
            for piece in range(pieces):
                time.sleep(seconds / PIECES)
                connection.send(body[len(body) * piece // PIECES : len(body) * (piece + 1) // PIECES])
            if pieces == PIECES and (response := connection.getresponse()).status != 200:
                raise Failed(f"{response.status} {response.read()[:400]!r}")
