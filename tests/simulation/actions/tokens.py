"""Delegation tokens (docs/deploy/kerberos.md), the tokens of a provider (docs/s3/roles.md), and the access keys of tenants (docs/s3/users.md)."""

import functools
import json
import random
import time
import uuid

from tests.simulation.actions.credentials import CACHE_SECONDS, SESSION_SECONDS, Issuing, form, gets, reading
from tests.simulation.catalog import action
from tests.simulation.clients import provider
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.users import Anonymous, command, printed_key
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
            # A restored or rebuilt SCM may lack the key that has signed the token.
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
        """Renews or cancels a token. A renewal must not revive a cancelled token, and a stranger must not be able to cancel one."""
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


class WebTokens(Issuing):
    """A claim gives every user the policy `readonly`.

    A Deny, which is changed now and then, keeps contractors from the salaries. It also applies to users whose groups are unknown."""

    # 120c659a has no policies by claim.
    NAME, CHANCE, NEEDS, EXCLUDES = "web-tokens", 0.08, ("access-control",), ("upgrade",)
    HOST, STAFF, NARROWING = f"{provider.HOST}/staff", "staff", "holidays"
    OPEN, CLOSED = "/personnel/holidays", "/personnel/salaries"
    # The claims of each person, and whether the Deny can stop them. Entra ID withholds the groups of a user who has more than 200.
    PEOPLE = {
        "an employee": ({"groups": ["employees"]}, False),
        "a contractor": ({"groups": ["employees", "contractors"]}, True),
        "a member of 200 groups": ({"groups": [str(uuid.uuid5(uuid.NAMESPACE_OID, str(it))) for it in range(200)]}, False),
        "a member of more groups": ({"_claim_names": {"groups": "src1"}}, True),
    }

    def start(self) -> None:
        self.open_ledger(CACHE_SECONDS)
        S3(self.run).call("PUT", "/personnel")
        for path in (self.OPEN, self.CLOSED):
            S3(self.run).call("PUT", path, b"confidential")
        self.ozone("admin", "named-policy", "set", self.NARROWING, "-", input=reading(self.OPEN))
        principal, condition = {"Federated": f"arn:aws:iam:::oidc-provider/{self.HOST}"}, {"StringEquals": {"jwt:aud": provider.AUDIENCE}}
        trust = {"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRoleWithWebIdentity", "Condition": condition}
        self.ozone("admin", "role", "add", self.STAFF, "--trust", "-", input=json.dumps({"Statement": trust}))
        self.set_claim(PRESENT)
        self.change_deny(self._choice)

    def delete_all(self) -> None:
        for path in (self.OPEN, self.CLOSED):
            S3(self.run).call("DELETE", path)

    def set_claim(self, value: int) -> None:
        (keys := self.site.root / "staff.json").write_text(provider.key_set())
        words = ["provider", "set", f"https://{self.HOST}", "--audience", provider.AUDIENCE, "--jwks", keys]
        with self.ledger.setting({"the policy claim": value}):
            self.ozone("admin", *words, *["--policy-claim", "policy", "--role", self.STAFF] * value)

    @action()
    def change_claim(self, choice: random.Random) -> None:
        with self.lock:
            self.set_claim(choice.choice([ABSENT, PRESENT, PRESENT]))

    @action(weight=2)
    def change_deny(self, choice: random.Random) -> None:
        group, issuer = choice.choice(["contractors", "contractors", "interns"]), choice.choice(["jwt", self.HOST, f"{self.HOST}/"])
        denial = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.CLOSED[1:]}"}
        text = json.dumps({"Statement": denial | {"Condition": {"StringEquals": {f"{issuer}:groups": group}}}})
        with self.lock, self.ledger.setting({"the admission of contractors": int(group != "contractors")}):
            self.ozone("admin", "policy", "set", "--role", self.STAFF, "salaries", "-", input=text)

    @action(weight=4)
    def log_in(self, choice: random.Random) -> None:
        person, is_narrowed = choice.choice(list(self.PEOPLE)), choice.random() < 0.3
        claims, is_suspect = self.PEOPLE[person]
        token = provider.token(json.dumps(claims | {"iss": f"https://{self.HOST}", "policy": "readonly"}))
        narrowing = {"PolicyArns.member.1.arn": f"arn:aws:iam:::policy/{self.NARROWING}"} if is_narrowed else {}
        response = form(Anonymous(self.run), "AssumeRoleWithWebIdentity", WebIdentityToken=token, **narrowing)
        client = self.session_of(response)
        # A Deny for either group applies to a token whose groups are withheld. No action sets the facts "a token with the groups" and "a wider
        # policy", so a credential that needs one of them must never work.
        suspicion = "the admission of contractors" if "groups" in claims else "a token with the groups"
        for path, facts in {self.OPEN: [], self.CLOSED: [suspicion] * is_suspect + ["a wider policy"] * is_narrowed}.items():
            reads, conditions = functools.partial(gets, client, path), present("the policy claim", *facts)
            self.add(Credential(f"the session of {person}, reading {path},", reads, conditions, response.began + SESSION_SECONDS))

    @action()
    def leave(self, choice: random.Random) -> None:
        """Ends the sessions of a user who has left. The token that this user still holds must yield no further session."""
        subject = f"leaver{self.ledger.new()}"
        names = {"sub": f"id of {subject}", choice.choice(["sub", "preferred_username", "email", "email"]): subject}
        token = provider.token(json.dumps({"iss": f"https://{self.HOST}", "iat": 1, "email_verified": choice.random() < 0.5, **names}))
        fields = {"RoleArn": f"arn:aws:iam:::role/{self.STAFF}", "RoleSessionName": "job", "WebIdentityToken": token}
        ended = f"the end of the sessions of {subject}"
        with self.lock, self.ledger.setting({ended: PRESENT}):
            self.ozone("admin", "user", "end-sessions", subject, "--provider", f"https://{self.HOST}")
        exchange = functools.partial(form, Anonymous(self.run), "AssumeRoleWithWebIdentity", **fields)
        self.add(Credential(f"the token of {subject}", lambda: exchange().status == 200, {ended: frozenset([ABSENT])}))

    @action(covers=["admin policy validate"])
    def review(self, _: random.Random) -> None:
        """Checks that `admin policy validate` accepts every policy that this release has stored."""
        self.run.ozone("admin", "policy", "validate")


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
