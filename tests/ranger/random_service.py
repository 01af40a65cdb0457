"""Random Ranger services and requests. The names are few, so that policies overlap."""

import random

from tests.harness.ranger import ACCESSES, LEVELS, SERVICE, Json, roles_document
from tests.ranger.jars import installed_definition

USERS = ["ann", "Ann", "bob", "cy", "om"]
GROUPS = ["staff", "ops", "etl"]
ROLES = ["readers", "writers", "auditors", "everyone"]
TAGS = ["PII", "pii", "GOLD", "EXPIRES_ON"]
ZONES = ["finance", "sales"]
NAMES = {
    "volume": ["vol", "Vol", "vol2", "s3v", "ann"],
    "bucket": ["data", "DATA", "data-1", "logs", "bob"],
    "key": ["dir", "dir/", "dir/a.txt", "DIR/b", "dir/sub/a.csv", "home/ann/x", "home/bob/x.txt", "*", "é/Ü", "a😀b", "{x}", "a\\b", "$x"],
}
PATTERNS = {
    "volume": ["*", "*", "vol*", "v?l", "*2", "{USER}", "**"],
    "bucket": ["*", "*", "data*", "*s", "d*a*", "{USER}", "{OWNER}", "dat?"],
    "key": ["*", "*", "dir/*", "dir*", "*.txt", "*/a.*", "home/{USER}/*", "home/{OWNER}/*.txt", "É/*", "a?b", "a??b", "d*?", "\\{x}", "a\\\\b", ""],
}
ADDRESSES = ["10.0.0.1", "10.0.1.7", "10.10.0.1", "192.168.0.4", "fe80:0:0:0:0:0:0:1"]
ADDRESS_PATTERNS = [*ADDRESSES, "10.0.*", "10.*.*.*", "FE80:*", "*", "10.0.0.0/8"]
DAY_MS = 86_400_000
# 2027-03-01, and some days around it.
MIDDLE_MS = 1_803_859_200_000
DAYS = ["2027/02/27", "2027/02/28", "2027/03/01", "2027/03/02"]
TIME_ZONES = ["", "GMT", "Asia/Kolkata", "America/Los_Angeles", "GMT+05:30"]


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.count = 0
        # Each service draws its own shares, so that rare combinations are common in some services.
        self.override_share, self.deny_share = self.random.choice([0, 0.2, 0.5]), self.random.choice([0.1, 0.4])

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def some(self, choices: list[str], most: int, least: int = 0) -> list[str]:
        return self.random.sample(choices, self.random.randint(least, most))

    def values(self, level: str) -> list[str]:
        return [self.random.choice((PATTERNS if self.chance(0.65) else NAMES)[level]) for _ in range(self.random.choice([1, 1, 2]))]

    def resources(self, *, has_flags: bool = True) -> Json:
        flags = lambda: {"isExcludes": self.chance(0.1), "isRecursive": self.chance(0.2)} if has_flags else {}  # noqa: E731
        return {level: {"values": self.values(level), **flags()} for level in LEVELS[: self.random.choice([1, 2, 3, 3, 3])]}

    def conditions(self, share: float, *, is_for_tags: bool) -> list[Json]:
        if not self.chance(share):
            return []
        if is_for_tags:
            return [{"type": "accessed-after-expiry", "values": [self.random.choice(["yes", "no"])]}]
        return [{"type": "ip-range", "values": self.some(ADDRESS_PATTERNS, 2)}]

    def principals(self) -> Json:
        return {"users": self.some([*USERS, "{OWNER}", "{USER}"], 2), "groups": self.some([*GROUPS, "public"], 1), "roles": self.some(ROLES, 1)}

    def items(self, share: float, *, is_for_tags: bool) -> list[Json]:
        def access(name: str) -> Json:
            prefix = self.random.choice(["ozone:"] * 4 + ["hive:"]) if is_for_tags else ""
            return {"type": prefix + name} | self.random.choice([{"isAllowed": True}] * 8 + [{"isAllowed": False}, {}])

        def item() -> Json:
            accesses = [access(name) for name in self.some([*ACCESSES, "all"], 4, least=1)]
            return self.principals() | {"accesses": accesses, "conditions": self.conditions(0.15, is_for_tags=is_for_tags)}

        return [item() for _ in range(self.random.randint(1, 2))] if self.chance(share) else []

    def schedules(self, share: float) -> list[Json]:
        def time() -> str:
            return f"{self.random.choice(DAYS)} {self.random.randrange(24):02}:30:00" if self.chance(0.8) else ""

        count = self.random.randint(1, 2) if self.chance(share) else 0
        return [{"startTime": time(), "endTime": time(), "timeZone": self.random.choice(TIME_ZONES)} for _ in range(count)]

    def policy(self, zone: str = "", *, is_for_tags: bool = False) -> Json:
        self.count += 1
        shares = {"policyItems": 0.9, "allowExceptions": 0.2, "denyPolicyItems": self.deny_share, "denyExceptions": 0.2}
        policy = {kind: self.items(share, is_for_tags=is_for_tags) for kind, share in shares.items()} | {
            "id": self.count,
            "name": f"{self.random.randrange(1000)}-{self.count}",
            "zoneName": zone,
            "resources": {"tag": {"values": [self.random.choice(TAGS)]}} if is_for_tags else self.resources(),
            "additionalResources": [self.resources()] if not is_for_tags and self.chance(0.15) else [],
            "isEnabled": not self.chance(0.05),
            "isAuditEnabled": self.chance(0.5),
            "isDenyAllElse": self.chance(self.deny_share / 8),
            "policyPriority": int(self.chance(self.override_share)),
            "conditions": self.conditions(0.05, is_for_tags=is_for_tags),
            "validitySchedules": self.schedules(0.1),
        }
        # Ranger Admin omits what is empty.
        return {field: value for field, value in policy.items() if value not in ([], "")}

    def audit_filters(self) -> str:
        def audit_filter() -> Json:
            optional = {
                "accessResult": self.random.choice(["ALLOWED", "DENIED"]),
                "resources": self.resources(),
                "accessTypes": self.some(list(ACCESSES), 3),
                **self.principals(),
            }
            return {field: value for field, value in optional.items() if self.chance(0.4)} | {"isAudited": self.chance(0.5)}

        return repr([audit_filter() for _ in range(self.random.randint(0, 3))]).replace("True", "true").replace("False", "false")

    def zone(self, name: str) -> Json:
        resources = [{level: it["values"] for level, it in self.resources(has_flags=False).items()} for _ in range(self.random.randint(1, 2))]
        policies = [self.policy(name) for _ in range(self.random.randint(0, 10))]
        return {"zoneName": name, "resources": resources, "policies": policies, "containsAssociatedTagService": self.chance(0.5)}

    def policies(self) -> Json:
        zones = self.some(ZONES, 2)
        config = {"super.users": "om", "super.groups": "ops", "audit.exclude.users": "cy", "audit.exclude.roles": "auditors"}
        config = {key: value for key, value in config.items() if self.chance(0.2)} | {"audit.filters": self.audit_filters()}
        document = {
            "serviceName": SERVICE,
            "policyVersion": 1,
            "serviceDef": installed_definition("ozone"),
            "serviceConfig": {f"ranger.plugin.{key}": value for key, value in config.items()},
            "policies": [self.policy() for _ in range(self.random.randint(1, 30))],
            "securityZones": {name: self.zone(name) for name in zones},
        }
        if self.chance(0.7):
            types = [it | {"name": f"ozone:{it['name']}"} for it in document["serviceDef"]["accessTypes"]]
            types = [it | {"impliedGrants": [f"ozone:{name}" for name in it.get("impliedGrants", [])]} for it in types]
            policies = [self.policy(self.random.choice(["", "", *zones]), is_for_tags=True) for _ in range(self.random.randint(1, 8))]
            document["tagPolicies"] = {
                "serviceName": "tags",
                "serviceDef": installed_definition("tag") | {"accessTypes": types},
                "policies": policies,
            }
        return document

    def roles(self) -> Json:
        def members(role: str) -> str:
            groups = ["public"] if role == "everyone" and self.chance(0.3) else self.some(GROUPS, 1)
            return " ".join([*self.some(USERS, 1), *(f"@{it}" for it in groups), *(f"%{it}" for it in self.some(ROLES, 1))])

        return roles_document({role: members(role) for role in ROLES}) | {"roleVersion": 1}

    def tags(self) -> Json:
        def tag(number: int) -> Json:
            attributes = {"expiry_date": self.random.choice(DAYS)} if self.chance(0.7) else {}
            return {"id": number, "type": self.random.choice(TAGS), "attributes": attributes, "validityPeriods": self.schedules(0.15)}

        numbers = range(1, self.random.randint(2, 8))
        return {
            "serviceName": SERVICE,
            "tagVersion": 1,
            "tags": {number: tag(number) for number in numbers},
            "serviceResources": [{"id": number, "resourceElements": self.resources(has_flags=False)} for number in numbers],
            "resourceToTagIds": {number: [number, self.random.choice(numbers)] for number in numbers},
        }

    def request(self) -> Json:
        return {
            "user": self.random.choice(USERS),
            "groups": self.some(GROUPS, 2),
            "access": self.random.choice(ACCESSES),
            "path": "".join(f"/{self.random.choice(NAMES[level])}" for level in LEVELS[: self.random.choice([1, 2, 3, 3, 3])]),
            "owner": self.random.choice([*USERS, None]),
            "address": self.random.choice(ADDRESSES),
            "time": MIDDLE_MS + self.random.randint(-3 * DAY_MS, 3 * DAY_MS),
        }
