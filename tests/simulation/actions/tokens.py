"""Delegation tokens (docs/deploy/kerberos.md), and the access keys of tenants (docs/s3/users.md)."""

import functools
import random
import time

from tests.simulation.actions.credentials import CACHE_SECONDS, Issuing, gets
from tests.simulation.catalog import action
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.users import command, printed_key
from tests.simulation.oracle.credentials import ABSENT, PRESENT, Credential, present
from tests.simulation.oracle.latency import OUTAGE
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.sharing import is_admitted, pick

OWNER, RENEWER, STRANGER, KEY = "frank", "yarn", "ivan", "/jobs/input/part"
REJECTED = {"AccessControl": r"(?i)invalid.?token|TOKEN_ERROR|token.*(expired|found|not known)|PERMISSION_DENIED"}
TOKENS_MAX = 5
TENANT, MEMBERS = "finance", ("gina", "hugo")


class Tokens(Issuing):
    NAME, CHANCE, NEEDS = "tokens", 0.08, ("secure",)
    # A restarted OM of 120c659a rejects valid tokens.
    EXCLUDES = ("upgrade",)

    def start(self) -> None:
        self.open_ledger(0)
        self.run.ozone("sh", "volume", "create", "/jobs", "--user", OWNER)
        self.run.ozone("sh", "bucket", "create", "/jobs/input", user=OWNER)
        self.run.ozone("fs", "-put", "-", KEY, user=OWNER, input=b"confidential")

    def after_step(self) -> None:
        if self._choice.random() < 0.1:
            super().after_step()

    def delete_all(self) -> None:
        self.run.ozone("fs", "-rm", "-skipTrash", KEY)

    def reads(self, file: str, issued: float) -> bool:
        try:
            return self.presents(file)
        finally:
            # A restored or rebuilt SCM may lack the key that has signed it.
            stopped = {name for it in self.run.latency.since(issued, "procedure") if it.stall == OUTAGE for name in it.daemons}
            if "restores" in self.run.features and stopped & set(self.site.scms):
                self.ledger.doubt(file)

    def presents(self, file: str) -> bool:
        words = [f"-Dhadoop.token.files={file}", "sh", "key", "cat", KEY]
        return bool(is_admitted(lambda: command(self.run, STRANGER, *words, refusals=REJECTED)))

    @action(weight=2, covers=["sh token get", "sh token print", "GetDelegationToken"])
    def issue(self, choice: random.Random) -> None:
        if len(self.credentials) >= TOKENS_MAX:
            raise Inapplicable
        file, issued = str(self.site.root / f"{self.ledger.new()}.token"), time.monotonic()
        with self.ledger.setting({file: PRESENT}) as conditions:
            self.run.ozone("sh", "token", "get", "-r", RENEWER, "-t", file, user=OWNER)
        self.run.ozone("sh", "token", "print", "-t", file)
        self.add(Credential(file, lambda: self.reads(file, issued), conditions))

    @action(weight=2, covers=["sh token cancel", "sh token renew", "CancelDelegationToken", "RenewDelegationToken"])
    def change(self, choice: random.Random) -> None:
        """A renewal revives nothing, and a stranger cancels nothing."""
        tokens = {it.name: it for it in self.credentials}
        file = pick(choice, tokens)
        verb, user = choice.choice([("cancel", OWNER), ("cancel", RENEWER), ("cancel", STRANGER), ("renew", RENEWER), ("renew", RENEWER)])
        try:
            with self.ledger.setting({file: ABSENT} if verb == "cancel" and user != STRANGER else {}):
                command(self.run, user, "sh", "token", verb, "-t", file, refusals=REJECTED)
        except Inapplicable:
            self.check(tokens[file])
            if user != STRANGER and ABSENT not in self.ledger.possible(file):
                raise Violation("access: a valid credential is rejected", f"{user} cannot {verb} {file}") from None
            raise
        self.check(tokens[file])


class Tenants(Issuing):
    NAME, CHANCE, NEEDS, GATEWAYS = "tenants", 0.04, ("secure",), ("s3g",)
    SETTINGS = {"ozone.om.multitenancy.enabled": "true"}

    def start(self) -> None:
        self.open_ledger(CACHE_SECONDS)
        self.run.ozone("tenant", "create", TENANT)
        self.run.ozone("sh", "bucket", "create", f"/{TENANT}/books")
        self.run.ozone("fs", "-put", "-", f"/{TENANT}/books/ledger", input=b"confidential")
        for user in MEMBERS:
            self.issue_to(user, self._choice)

    def delete_all(self) -> None:
        self.run.ozone("fs", "-rm", "-skipTrash", f"/{TENANT}/books/ledger")

    @action(weight=2, covers=["tenant create", "tenant user assign", "tenant user set-secret", "CreateTenant", "TenantAssignUserAccessId"])
    def issue(self, choice: random.Random) -> None:
        self.issue_to(choice.choice(MEMBERS), choice)

    def issue_to(self, user: str, choice: random.Random) -> None:
        id = f"{TENANT}${user}"
        with self.lock:
            words = ["assign", user, "-t", TENANT] if ABSENT in self.ledger.possible(id) else ["set-secret", id, "-s", choice.randbytes(12).hex()]
            with self.ledger.setting({id: self.ledger.new()}) as conditions:
                client = S3(self.run, printed_key(self.ozone("tenant", "user", *words)))
        for path, needs in (("/", {}), ("/books/ledger", present(f"the administration by {id}"))):
            self.add(Credential(f"{id}, reading {path},", functools.partial(gets, client, path), conditions | needs))

    @action(
        weight=3,
        covers=[
            *(f"tenant user {it}" for it in ("revoke", "assign-admin", "revoke-admin")),
            *(f"Tenant{it}" for it in ("RevokeUserAccessId", "AssignAdmin", "RevokeAdmin")),
        ],
    )
    def change(self, choice: random.Random) -> None:
        with self.lock:
            id = f"{TENANT}${choice.choice(MEMBERS)}"
            role = f"the administration by {id}"
            effects = {"assign-admin": {role: PRESENT}, "revoke": {id: ABSENT}} if self.ledger.is_absent(role) else {"revoke-admin": {role: ABSENT}}
            verb = choice.choice(list(effects))
            with self.ledger.setting(effects[verb]):
                self.ozone("tenant", "user", verb, id)

    @action(covers=["tenant user list", "tenant user info", "TenantListUser", "TenantGetUserInfo"])
    def review(self, choice: random.Random) -> None:
        user, began = choice.choice(MEMBERS), time.monotonic()
        id, printed = f"{TENANT}${user}", self.run.ozone("tenant", "user", *choice.choice([("list", TENANT), ("info", user)])).decode()
        if (id in printed) not in map(bool, self.ledger.possible(id, began)):
            raise Violation("access: a listing is wrong", f"{id}: {printed}")

    @action(covers=["tenant list", "tenant delete", "ListTenant", "DeleteTenant"])
    def try_out(self, choice: random.Random) -> None:
        tenant = f"trial{self.ledger.new():04}"
        for verb, value in (("create", PRESENT), ("delete", ABSENT)):
            with self.ledger.setting({tenant: value}):
                self.run.ozone("tenant", verb, tenant)
            began, printed = time.monotonic(), self.run.ozone("tenant", "list").decode()
            if (tenant in printed) not in map(bool, self.ledger.possible(tenant, began)):
                raise Violation("access: a listing is wrong", f"{tenant}: {printed}")
