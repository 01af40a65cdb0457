"""A stand-in for Ranger Admin and Solr, the documents that it serves, and the files of Ranger's plugin.

Ranger's own client accepts it: see tests/ranger/test_beside_java.py.
"""

import http.server
import itertools
import json
import pathlib
import socket
import ssl
import threading
import urllib.parse
from collections.abc import Iterable, Mapping
from typing import Any, Self

from tests.harness.configuration import write_site
from tests.harness.ports import HOST

SERVICE = "ozone_prod"
ACCESSES = ("read", "write", "create", "list", "delete", "read_acl", "write_acl")
LEVELS = ("volume", "bucket", "key")
AUTHORIZER = "org.apache.ranger.authorization.ozone.authorizer.RangerOzoneAuthorizer"
# Without Kerberos, only the second setting makes an OM authorize.
SETTINGS = {"ozone.acl.enabled": "true", "ozone.test.authorization.enabled": "true", "ozone.acl.authorizer.class": AUTHORIZER}
PLUGIN = "ranger.plugin.ozone."
CLASSES = "org.apache.ranger.plugin."

Json = dict[str, Any]
_ids = itertools.count(1)


def _level(depth: int, name: str, parent: str, *, ignores_case: bool, has_wildcards: bool = True) -> Json:
    options = {"wildCard": str(has_wildcards).lower(), "ignoreCase": str(ignores_case).lower()}
    return {"itemId": depth, "name": name, "parent": parent, "level": 10 * depth, "mandatory": True, "isValidLeaf": True, "matcherOptions": options}


def _access_types(prefix: str) -> list[Json]:
    names = [prefix + name for name in ACCESSES]
    return [{"name": f"{prefix}all", "impliedGrants": names}, *({"name": name} for name in names)]


OZONE_DEFINITION = {
    "id": 201,
    "name": "ozone",
    "resources": [
        _level(1, "volume", "", ignores_case=False),
        _level(2, "bucket", "volume", ignores_case=True),
        _level(3, "key", "bucket", ignores_case=True),
    ],
    "accessTypes": _access_types(""),
    "policyConditions": [{"name": "ip-range", "evaluator": f"{CLASSES}conditionevaluator.RangerIpMatcher"}],
}
TAG_DEFINITION = {
    "id": 100,
    "name": "tag",
    "resources": [_level(1, "tag", "", ignores_case=False, has_wildcards=False)],
    "accessTypes": _access_types("ozone:"),
    "contextEnrichers": [
        {
            "name": "TagEnricher",
            "enricher": f"{CLASSES}contextenricher.RangerTagEnricher",
            "enricherOptions": {"tagRetrieverClassName": f"{CLASSES}contextenricher.RangerAdminTagRetriever"},
        }
    ],
}


def item(who: str, accesses: str = "all", **more: object) -> Json:
    """A policy item that names `accesses` for `who`, which is a space-separated list of `user`, `@group` and `%role`."""
    names = who.split()
    return {
        "users": [name for name in names if name[0] not in "@%"],
        "groups": [name[1:] for name in names if name[0] == "@"],
        "roles": [name[1:] for name in names if name[0] == "%"],
        "accesses": [{"type": access, "isAllowed": True} for access in accesses.split()],
        **more,
    }


def resources(path: str) -> Json:
    """The resources of a policy for `path`, which is `VOLUME[/BUCKET[/KEY]]` or `#TAG`."""
    named = {"tag": path[1:]} if path.startswith("#") else dict(zip(LEVELS, path.split("/", 2), strict=False))
    return {level: {"values": [value]} for level, value in named.items()}


def policy(path: str, allow: Iterable[Json] = (), deny: Iterable[Json] = (), **more: object) -> Json:
    number = next(_ids)
    named = {"id": number, "version": 1, "name": f"{path} {number}", "service": SERVICE, "resources": resources(path)}
    return named | {"policyItems": list(allow), "denyPolicyItems": list(deny), **more}


def policies_document(policies: Iterable[Json], tag_policies: Iterable[Json] | None = None, **more: object) -> Json:
    document = {"serviceName": SERVICE, "serviceDef": OZONE_DEFINITION, "policies": list(policies), **more}
    if tag_policies is not None:
        document["tagPolicies"] = {"serviceName": "tags", "serviceDef": TAG_DEFINITION, "policies": list(tag_policies)}
    return document


def roles_document(members: Mapping[str, str]) -> Json:
    """The document that lists the roles. `members` gives the members of each role in the notation of `item`."""
    lists = {name: item(who) for name, who in members.items()}
    roles = [{"name": name} | {kind: [{"name": it} for it in of[kind]] for kind in ("users", "groups", "roles")} for name, of in lists.items()]
    return {"serviceName": SERVICE, "rangerRoles": roles}


def tags_document(tag_by_path: Mapping[str, str]) -> Json:
    numbered = list(enumerate(tag_by_path.items(), 1))
    return {
        "serviceName": SERVICE,
        "tags": {number: {"id": number, "type": tag} for number, (_, tag) in numbered},
        "serviceResources": [{"id": number, "resourceElements": resources(path)} for number, (path, _) in numbered],
        "resourceToTagIds": {number: [number] for number, _ in numbered},
    }


def write_plugin_files(conf: pathlib.Path, security: Mapping[str, object], audit: Mapping[str, object] | None = None) -> None:
    """The keys of `security` are those below `ranger.plugin.ozone.`, and those of `audit` are below `xasecure.audit.destination.`."""
    write_site(conf, {PLUGIN + key: value for key, value in ({"service.name": SERVICE} | dict(security)).items()}, "ranger-ozone-security.xml")
    write_site(conf, {f"xasecure.audit.destination.{key}": value for key, value in (audit or {}).items()}, "ranger-ozone-audit.xml")


class _Handler(http.server.BaseHTTPRequestHandler):
    server: "RangerAdmin"

    def log_message(self, *_arguments: object) -> None:
        pass

    def reply(self, status: int, body: bytes = b"", length: int | None = None) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body) if length is None else length))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        url, admin = urllib.parse.urlsplit(self.path), self.server
        query, parts = dict(urllib.parse.parse_qsl(url.query)), url.path.split("/")
        admin.requests.append((url.path, self.headers.get("Authorization")))
        version, body = admin.documents.get(parts[2], (-1, b""))
        known = int(query.get("lastKnownRoleVersion" if parts[2] == "roles" else "lastKnownVersion", -1))
        match admin.fault:
            case "hangs":
                admin.stopping.wait(120)
            case "drops":
                self.close_connection = True
            case "fails":
                self.reply(503, b"<html>Service Unavailable</html>")
            case "truncates":
                self.reply(200, body[: len(body) // 2], len(body))
            case "truncates silently":
                self.reply(200, body[: len(body) // 2])
            case "is another server":
                self.reply(200, b"{}")
            case _ if parts[-1] != SERVICE or admin.fault == "has no service":
                self.reply(404, f'"RANGER_ERROR_SERVICE_NOT_FOUND: ServiceName={parts[-1]}"'.encode())
            case _ if parts[2] == admin.rejected or self.client_address[0] == admin.rejected_client:
                self.reply(401)
            case _:
                self.reply(*((304,) if known == version else (200, body)))

    def do_POST(self) -> None:
        documents = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.server.fault or not self.path.startswith("/solr/ranger_audits/update"):
            self.reply(503)
        else:
            self.server.audit |= {document["id"]: document for document in documents}
            self.reply(200, b'{"responseHeader": {"status": 0}}')


class RangerAdmin(http.server.ThreadingHTTPServer):
    """Serves what was published last, and takes audit records as Solr does. Set `fault` to one of `FAULTS` to make it misbehave."""

    FAULTS = ("drops", "fails", "hangs", "truncates", "truncates silently", "is another server")

    def __init__(self, host: str = HOST, port: int = 0, tls: ssl.SSLContext | None = None) -> None:
        super().__init__((host, port), _Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://{host}:{self.server_address[1]}"
        self.solr_url = f"{self.url}/solr/ranger_audits"
        self.fault: str | None = None
        # The document that the plugin's user may not download.
        self.rejected: str | None = None
        # The address of a client whose downloads are all rejected.
        self.rejected_client: str | None = None
        # The version and the body of each document, by the part of the URL path that names it.
        self.documents: dict[str, tuple[int, bytes]] = {}
        self.requests: list[tuple[str, str | None]] = []
        self.audit: dict[str, Json] = {}
        self.stopping = threading.Event()

    def server_bind(self) -> None:
        """Binds as `HTTPServer` does, but skips the DNS lookup of the server's own name."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)
        self.server_address = self.socket.getsockname()

    def publish(self, policies: Json | None = None, roles: Json | None = None, tags: Json | None = None) -> None:
        for name, field, document in (("roles", "roleVersion", roles), ("tags", "tagVersion", tags), ("plugins", "policyVersion", policies)):
            if document is not None:
                version = self.documents.get(name, (0, b""))[0] + 1
                self.documents[name] = (version, json.dumps(document | {field: version}).encode())

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_exception: object) -> None:
        self.stopping.set()
        self.shutdown()
        self.server_close()
