"""A team in a bucket that enforces owners, modes and POSIX ACLs (docs/clients/permissions.md)."""

import contextlib
import dataclasses
import posixpath
import random
from collections.abc import Iterator, Mapping, Sequence

from tests.simulation.actions.file_systems import hdfs_clients
from tests.simulation.actions.secure import GROUPS, SUPERUSER, AccessControl, Users
from tests.simulation.actions.upgrade import Finalization
from tests.simulation.catalog import action
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.s3 import S3
from tests.simulation.clients.users import command
from tests.simulation.clients.webhdfs import WebHdfs
from tests.simulation.oracle.access import ANY_CONTENT, SNAPSHOTS, TRASH, USERS, Change, Entry, Permission, View, contents, is_within
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.sharing import DIRECTORIES, PATHS, Sharing, files, is_admitted, pick

FILE_MODES = ("600", "640", "660", "660", "660", "664", "662", "604")
DIRECTORY_MODES = ("700", "750", "770", "770", "775", "775", "777", "1777")
TEAMS = ("hr", "sales")
READ, EXECUTE = 4, 1


def allows(permission: Permission, user: str, bit: int) -> bool | None:
    """Whether the permission grants `bit` to the user, or `None` if that depends on the entries of an ACL."""
    owner, group, others = (bool(int(digit) & bit) for digit in permission.mode.zfill(3)[-3:])
    if user == permission.owner:
        return owner
    if permission.has_acl:
        return None if group or others else False
    return group if user in GROUPS.get(permission.group, [permission.group]) else others


class Modes(Sharing):
    NAME, CHANCE, VOLUME = "modes", 0.25, "team"
    NEEDS, GATEWAYS = ("users",), ("s3g", "httpfs")
    PREFERS = ("hdfs",)
    COVERS = ("httpfs",)
    superuser = SUPERUSER

    def create_bucket(self, choice: random.Random) -> None:
        # With access control, modes admit an S3 user only in a secure cluster, which has no WebHDFS here.
        self.admits_s3 = AccessControl.NAME not in self.run.features
        self.clients = self.run.feature(Users).clients | {SUPERUSER: S3(self.run, (SUPERUSER, "any") if self.admits_s3 else None)}
        self.interfaces = {
            **(self.interfaces if self.admits_s3 else {}),
            "WebHDFS": lambda user, path: is_admitted(lambda: self.web(user, "GET", path, "OPEN", length=1)),
        }
        # There are `hdfs://` clients only if the plan has the feature `hdfs`, which starts their gateways.
        self.hdfs = hdfs_clients(self.run, [*USERS, SUPERUSER])
        self.interfaces |= {"hdfs": self.reads_blocks} if self.hdfs else {}
        self.ids: dict[str, int] = {}
        self.commands = self.reading_commands()
        self.run.ozone("sh", "volume", "create", self.VOLUME)
        self.run.ozone("sh", "bucket", "create", self.root, "--layout", "FILE_SYSTEM_OPTIMIZED")
        self.run.ozone("sh", "bucket", "permissions", "enable", self.root)
        self.run.ozone("sh", "bucket", "link", self.root, f"/s3v/{self.NAME}")
        self.web(SUPERUSER, "PUT", "", "SETPERMISSION", permission="777")
        self.web(SUPERUSER, "PUT", "", "SETOWNER", group=choice.choice(TEAMS))
        self.web(SUPERUSER, "PUT", TRASH, "MKDIRS", permission="1777")
        for directory, team in zip(DIRECTORIES, TEAMS, strict=True):
            self.web(GROUPS[team][0], "PUT", directory, "MKDIRS", permission=choice.choice(DIRECTORY_MODES))
            self.web(SUPERUSER, "PUT", directory, "SETOWNER", group=team)
            for path in (it for it in PATHS if is_within(it, directory)):
                self.web(GROUPS[team][0], "PUT", path, "CREATE", bytes(next(self.lengths)), data=True, permission=choice.choice(FILE_MODES))

    def web(self, user: str, method: str, path: str, operation: str, body: bytes = b"", **parameters: object) -> bytes:
        return WebHdfs(self.run, user).call(method, f"{self.root}/{path}", operation, body, **parameters)

    def reads_blocks(self, user: str, path: str) -> bool | None:
        return is_admitted(lambda: self.hdfs[user].call("getBlockLocations", {1: f"{self.root}/{path}", 2: 0, 3: 1}))

    def listing(self, is_whole: bool = True) -> View:
        view, directories = {}, ["", SNAPSHOTS] if is_whole else [""]
        for directory in directories:
            # The OM may just have renamed a directory of the trash.
            with contextlib.suppress(*[Refused] * is_within(directory, TRASH)):
                for it in WebHdfs(self.run, SUPERUSER).query("GET", f"{self.root}/{directory}", "LISTSTATUS")["FileStatuses"]["FileStatus"]:
                    path, is_file = posixpath.join(directory, it["pathSuffix"]), it["type"] == "FILE"
                    permission = Permission(it["owner"], it["group"], it["permission"], it.get("aclBit", False))
                    view[path], self.ids[path] = Entry(it["length"] or None if is_file else None, permission), it["fileId"]
                    directories += [] if is_file or path == TRASH and not is_whole else [path]
        return view

    def contradictions(self, view: View) -> Iterator[Violation]:
        for path in files(view):
            guards = {it: entry.permission for it, entry in view.items() if is_within(path, it)}
            for user in USERS:
                verdicts = {allows(permission, user, READ if it == path else EXECUTE) for it, permission in guards.items()}
                if False in verdicts if user in view[path].readers else verdicts == {True}:
                    yield Violation("access: it contradicts the modes", f"{path} is read by {sorted(view[path].readers)}, below {guards}")
                if not self.admits_s3 and path in PATHS and self.reads_object(user, path):
                    yield Violation("access: modes pass access control", f"{user} reads {path} through S3, below {guards}")

    def may_write(self, user: str, path: str) -> bool:
        """Whether the user may write the path. A path that does not exist counts as writable."""
        return is_admitted(lambda: self.web(user, "GET", path, "CHECKACCESS", fsaction="-w-")) is not False

    def of_write(self, user: str, path: str, content: int, headers: Mapping[str, str] | None) -> Change:
        if path in self.view and (self.has_current_rules or user == self.view[path].permission.owner or user == SUPERUSER and headers is not None):
            return Change(replaces={path: content})
        return Change([path], {content}, sets_permission=True)

    @property
    def has_current_rules(self) -> bool:
        """Whether an overwrite keeps the file's owner and mode. Below feature level 6, a colleague's overwrite creates a new file."""
        return not any(isinstance(it, Finalization) for it in self.run.features.values())

    def may_create(self, user: str, path: str) -> bool:
        return self.may_write(user, posixpath.dirname(path)) and self.may_write(user, path)

    def of_restore(self, snapshot: str, roots: Sequence[str], deletes: bool) -> Change:
        """A restored file has no more readers than in the snapshot, unless it returns into a directory that stays more open than it was."""
        published = set()
        for directory in DIRECTORIES:
            old = f"{snapshot}/{directory}"
            if old not in self.view or directory not in self.view:
                continue
            then, now = self.view[old].permission, self.view[directory].permission
            is_taken = self.ids[old] != self.ids[directory] and then.owner != now.owner and then.mode.endswith("0")
            if directory in roots:
                then, now = then._replace(mode=""), now._replace(mode="")
            if (then != now or now.has_acl) and not is_taken and not (deletes and directory in roots):
                published |= contents(self.view, old)
        return Change(roots, published)

    def live_path(self, choice: random.Random) -> str:
        return pick(choice, (path for path in (*DIRECTORIES, *PATHS) if path in self.view))

    @action(weight=7, covers=["fs -chmod", "fs -chown", "fs -chgrp", "ChangeInode", "ReadInode"])
    def change_permission(self, choice: random.Random, path: str | None = None) -> None:
        with self.survey.turn() as view:
            path = path if path and path in view else self.live_path(choice)
            user, field = self.actor(choice, path), choice.choice(["mode", "mode", "mode", "owner", "group", "acl", "acl"])
            user = SUPERUSER if choice.random() < (0.7 if field == "owner" else 0.3) else user
            is_entitled = user == SUPERUSER or user == view[path].permission.owner and field != "owner"
            change = Change([path], ANY_CONTENT, sets_permission=True) if is_entitled else Change()
            if field == "acl":
                return self.edit_acl(choice, user, path, change)
            value = choice.choice({"mode": DIRECTORY_MODES if path in DIRECTORIES else FILE_MODES, "owner": USERS, "group": TEAMS}[field])
            with self.survey.changing(f"{self.title(user, path)} sets the {field} of {path} to {value}", change):
                if choice.random() < 0.3:
                    command(self.run, user, "fs", {"mode": "-chmod", "owner": "-chown", "group": "-chgrp"}[field], value, f"{self.root}/{path}")
                elif field == "mode":
                    self.web(user, "PUT", path, "SETPERMISSION", permission=value)
                else:
                    self.web(user, "PUT", path, "SETOWNER", b"", **{field: value})
            if getattr(self.view[path].permission, field) != value:
                raise Violation("access: a change has no effect", f"{path} has {self.view[path].permission} instead of the {field} {value}")

    @action(weight=2, covers=["fs -chmod"])
    def change_tree(self, choice: random.Random) -> None:
        """Changes the modes of a whole directory. New files get 644, so without this action few files would be private or group-writable."""
        with self.survey.turn() as view:
            directory, mode = pick(choice, (it for it in DIRECTORIES if it in view)), choice.choice(["g+rwX,o-rw", "g+rwX,o-rw", "go-rwx"])
            change = Change([directory], ANY_CONTENT if "+" in mode else (), sets_permission=True)
            with self.survey.changing(f"chmod -R {mode} {directory}", change):
                command(self.run, SUPERUSER, "fs", "-chmod", "-R", mode, f"{self.root}/{directory}")

    def edit_acl(self, choice: random.Random, user: str, path: str, change: Change) -> None:
        grantee, rights = choice.choice([*USERS, *TEAMS]), choice.choice(["---", "r-x", "rwx"])
        scope = "default:" if path in DIRECTORIES and choice.random() < 0.4 else ""
        entry = f"{scope}{'user' if grantee in USERS else 'group'}:{grantee}"
        edits = {"MODIFYACLENTRIES": {"aclspec": f"{entry}:{rights}"}, "REMOVEACLENTRIES": {"aclspec": f"{entry}:"}, "REMOVEACL": {}}
        operation = choice.choices(list(edits), [4, 1, 1])[0]
        if operation == "MODIFYACLENTRIES" and rights == "---" and not scope:
            change = dataclasses.replace(change, denies={path: {grantee} - {self.view[path].permission.owner}})
        with self.survey.changing(f"{self.title(user, path)} calls {operation} {edits[operation]} on {path}", change):
            self.web(user, "PUT", path, operation, b"", **edits[operation])

    @action(weight=3, covers=["ChangeInode"])
    def create(self, choice: random.Random) -> None:
        with self.survey.turn():
            path, content, mode = choice.choice(PATHS), next(self.lengths), choice.choice(FILE_MODES)
            user = self.actor(choice, posixpath.dirname(path))
            change = Change([path], {content}, sets_permission=True, denies={path: set(USERS) - {user}} if mode == "600" else {})
            with self.survey.changing(f"{self.title(user, path)} creates {path} with {mode}", change if self.may_create(user, path) else Change()):
                self.web(user, "PUT", path, "CREATE", bytes(content), data=True, overwrite=True, permission=mode)

    @action(weight=2, covers=["sh key put", "fs -put"])
    def write(self, choice: random.Random) -> None:
        self.put_by_command(choice)

    @action(weight=2, covers=["sh key put", "ChangeInode"])
    def replace_through_temporary_file(self, choice: random.Random) -> None:
        """Replaces a file as Hadoop's `-put -f` does over ofs://, which sends no mode."""
        with self.survey.turn() as view:
            path, content = self.live_file(choice), next(self.lengths)
            user, temporary = self.actor(choice, path), f"{path}._COPYING_"
            if not self.has_current_rules or not self.may_write(user, posixpath.dirname(path)):
                raise Inapplicable
            # The former owner may still read the file, now as one of the others.
            readers = view[path].readers | {user, view[path].permission.owner}
            change = Change([path, temporary], {content}, readers, sets_permission=True)
            with self.survey.changing(f"{self.title(user, path)} replaces {path} through {temporary}", change):
                command(self.run, user, "sh", "key", "put", f"{self.root}/{temporary}", self.local_file(content))
                try:
                    WebHdfs(self.run, user).replace(f"{self.root}/{temporary}", f"{self.root}/{path}")
                except Refused:
                    self.web(SUPERUSER, "DELETE", temporary, "DELETE")
                    raise

    @action(weight=2, covers=["fs -cp"])
    def copy_with_permissions(self, choice: random.Random) -> None:
        """Copies a file within its directory, or copies a top-level directory, so that the same directories guard the source and the copy."""
        with self.survey.turn() as view:
            source, option = self.live_path(choice), choice.choice(["-p", "-ptopax"])
            parent, user = posixpath.dirname(source), self.actor(choice, source)
            target = pick(choice, (it for it in (*DIRECTORIES, *PATHS) if posixpath.dirname(it) == parent and it != source))
            if target in DIRECTORIES and target in view:
                self.remove(SUPERUSER, target, "-skipTrash")
            change = Change([target, f"{target}._COPYING_"], sets_permission=True)
            with self.survey.changing(f"{self.title(user, source)} runs cp {option} {source} {target}", change):
                self.stepwise(user, "fs", "-cp", "-f", option, f"{self.root}/{source}", f"{self.root}/{target}")

    @action(weight=2, covers=["fs -mv", "sh key rename", "RenameKey"])
    def rename(self, choice: random.Random) -> None:
        with self.survey.turn() as view:
            source = self.live_path(choice)
            target = pick(choice, (it for it in (DIRECTORIES if source in DIRECTORIES else PATHS) if it != source))
            user, parents = self.actor(choice, source), {posixpath.dirname(source), posixpath.dirname(target)}
            if target in DIRECTORIES and target in view or not parents <= {"", *view}:
                raise Inapplicable
            is_entitled = all(self.may_write(user, parent) for parent in sorted(parents))
            change = Change([source, target], contents(view, source) if len(parents) > 1 else ()) if is_entitled else Change()
            paths = f"{self.root}/{source}", f"{self.root}/{target}"
            with self.survey.changing(f"{self.title(user, source)} renames {source} to {target}", change):
                if self.hdfs and choice.random() < 0.4:
                    self.hdfs[user].replace(*paths)
                elif target in view:
                    WebHdfs(self.run, user).replace(*paths)
                else:
                    command(self.run, user, *choice.choice([["fs", "-mv", *paths], ["sh", "key", "rename", self.root, source, target]]))

    @action(weight=2, covers=["fs -rm"])
    def delete(self, choice: random.Random) -> None:
        with self.survey.turn() as view:
            if len(contents(view, TRASH)) > 1:
                self.remove(SUPERUSER, pick(choice, (it for it in view if posixpath.dirname(it) == TRASH)), "-skipTrash")
            path = self.live_path(choice)
            self.remove(self.actor(choice, path), path, *choice.choice([[], [], ["-skipTrash"]]))

    def remove(self, user: str, path: str, *options: str) -> None:
        guards = [posixpath.dirname(path), *[path] * bool(self.view[path].content is None and contents(self.view, path))]
        change = Change([path, TRASH]) if all(self.may_write(user, it) for it in guards) else Change()
        with self.survey.changing(f"{self.title(user, path)} removes {path} {' '.join(options)}", change):
            command(self.run, user, "-Dozone.fs.trash.interval=60", "fs", "-rm", "-r", *options, f"{self.root}/{path}")
