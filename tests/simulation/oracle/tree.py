"""One FILE_SYSTEM_OPTIMIZED bucket as a sequential object. Each function is an atomic step, which changes the tree or raises `Refused`."""

from posixpath import basename, dirname, join

from tests.simulation.clients.file_system import Listing, require

# The content of each file, and `None` for a directory. The bucket is "", and its snapshots are copies below `SNAPSHOTS`.
Tree = dict[str, bytes | None]
SNAPSHOTS = ".snapshot"


def is_file(tree: Tree, path: str) -> bool:
    return tree.get(path) is not None


def is_directory(tree: Tree, path: str) -> bool:
    return path in tree and tree[path] is None


def below(tree: Tree, path: str) -> Tree:
    """The entries at and below `path`, by their names relative to it."""
    if not path:
        return {name: content for name, content in tree.items() if not name.startswith(SNAPSHOTS)}
    return {name[len(path) + 1 :]: content for name, content in tree.items() if f"{name}/".startswith(f"{path}/")}


def inside(path: str, name: str) -> str:
    return join(path, name).rstrip("/")


def read(tree: Tree, path: str) -> bytes:
    require(is_file(tree, path))
    return tree[path] or b""


def listing(tree: Tree, path: str) -> Listing:
    require(path in tree)
    entries = {name: None if content is None else len(content) for name, content in below(tree, path).items() if "/" not in name}
    return {name: length for name, length in entries.items() if name or length is not None}


def paths(tree: Tree) -> tuple[str, ...]:
    return tuple(sorted(filter(None, below(tree, ""))))


def count(tree: Tree) -> tuple[int, int, int]:
    """The numbers of directories, files and bytes."""
    entries = below(tree, "")
    lengths = [len(content) for content in entries.values() if content is not None]
    return len(entries) - len(lengths), len(lengths), sum(lengths)


def mkdirs(tree: Tree, path: str) -> None:
    if path:
        mkdirs(tree, dirname(path))
    require(tree.setdefault(path) is None)


def open_new(tree: Tree, path: str, overwrite: bool) -> None:
    """Opening a new file creates its parents at once, but the file itself appears only with its commit."""
    mkdirs(tree, dirname(path))
    require(path not in tree or (overwrite and is_file(tree, path)))


def commit(tree: Tree, path: str, overwrite: bool, content: bytes) -> None:
    require(is_directory(tree, dirname(path)))
    open_new(tree, path, overwrite)
    tree[path] = content


def append(tree: Tree, path: str, content: bytes) -> None:
    tree[path] = read(tree, path) + content


def truncate(tree: Tree, path: str, length: int) -> None:
    require(length <= len(content := read(tree, path)))
    tree[path] = content[:length]


def concat(tree: Tree, path: str, source: str) -> None:
    require(path != source and dirname(path) == dirname(source) and read(tree, source))
    append(tree, path, read(tree, source))
    del tree[source]


def delete(tree: Tree, path: str, recursive: bool) -> None:
    names = below(tree, path)
    require(len(names) == 1 or (names and recursive))
    for name in names:
        del tree[inside(path, name)]


def copy(tree: Tree, path: str, to: str) -> None:
    require(path in tree and to not in tree)
    tree.update({inside(to, name): content for name, content in below(tree, path).items()})


def move(tree: Tree, path: str, to: str) -> None:
    require(is_directory(tree, dirname(to)) and not to.startswith(f"{path}/"))
    copy(tree, path, to)
    delete(tree, path, recursive=True)


def rename(tree: Tree, path: str, to: str) -> None:
    """`FileSystem.rename` moves into an existing directory."""
    move(tree, path, join(to, basename(path)) if is_directory(tree, to) else to)


def replace(tree: Tree, path: str, to: str) -> None:
    """`FileContext.rename` with `OVERWRITE`."""
    if to in tree:
        require(is_file(tree, path) == is_file(tree, to))
        delete(tree, to, recursive=False)
    move(tree, path, to)


def restore(tree: Tree, snapshot: str, path: str) -> None:
    """`ozone sh snapshot restore --delete`."""
    if path in tree:
        delete(tree, path, recursive=True)
    copy(tree, inside(snapshot, path), path)
