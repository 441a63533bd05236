"""The archive worker process, which reads or writes one rootfs: `archive OPERATION ARGUMENT...`.

Operations:

  pack IDS ROOT PATH NAME
      Write a tar of PATH to stdout, with its entries rooted at NAME.
  tree IDS ROOT
      Write a tar of the whole rootfs to stdout.
  place IDS ROOT PATH NO_OVERWRITE OWNER ZSTD [BODY]
      Extract the tar on stdin into PATH. NO_OVERWRITE is 1 for `noOverwriteDirNonDir`, OWNER is
      uid:gid or "", and ZSTD is the import path of the zstandard package. Unless BODY is "", the
      tar continues on a client's socket: see `SocketBody`.
  changes PLACEHOLDERS UPPER LOWER...
      Write the changes in the layer UPPER to stdout: a kind digit and a NUL-terminated path each.
  layer IDS PLACEHOLDERS UPPER LOWER...
      Write these changes to stdout as a layer tar.

IDS holds the serialized ID maps of the container's user namespace, or "" if it has none. For
`place` it may instead be ns:N, where N is a descriptor of the namespace, which the process enters
as root. ROOT is a descriptor of the directory to chroot into. PLACEHOLDERS lists the mount points
that the engine created, one per line.

All modules are imported before the chroot.
"""

from __future__ import annotations

import errno
import os
import sys

from engine.adapters.worker_root import confine_worker

TYPE_CHECKING = False  # `typing` is slow to import
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

NAMESPACE_PREFIX = "ns:"
_MAX_MEMORY_BYTES = 1 << 30
_ERROR_KINDS = {
    errno.ENOENT: "missing",
    errno.EROFS: "readonly",
    errno.ENOSPC: "space",
    errno.EDQUOT: "space",
    errno.ENOTDIR: "invalid",
    errno.EISDIR: "invalid",
    errno.ELOOP: "invalid",
    errno.ENAMETOOLONG: "invalid",
    errno.EEXIST: "invalid",
    errno.EINVAL: "invalid",
    errno.EBUSY: "busy",
    errno.EACCES: "invalid",
    errno.EPERM: "invalid",
}


def main(arguments: list[str]) -> str | None:
    """Run the requested operation; return its error, if any."""
    try:
        _OPERATIONS[arguments[0]](*arguments[1:])
    except BrokenPipeError:
        sys.exit(1)  # The daemon has exited, or stopped reading.
    except (OSError, MemoryError, ValueError) as error:
        return format_error(error)[:1000].encode(errors="replace").decode()
    return None


def _pack(ids: str, root: str, path: str, name: str) -> None:
    from engine.adapters.trees.pack import Packer  # noqa: PLC0415 per operation
    from engine.adapters.trees.tarwriter import TarWriter  # noqa: PLC0415 per operation
    from engine.core.id_maps import IdMaps  # noqa: PLC0415 per operation

    _confine(int(root))
    output = TarWriter(1)
    Packer(output, IdMaps.from_text(ids)).add_path(path, os.fsencode(name))
    output.finish()


def _pack_rootfs(ids: str, root: str) -> None:
    from engine.adapters.trees.pack import Packer  # noqa: PLC0415 per operation
    from engine.adapters.trees.tarwriter import TarWriter  # noqa: PLC0415 per operation
    from engine.core.id_maps import IdMaps  # noqa: PLC0415 per operation

    _confine(int(root))
    output = TarWriter(1)
    Packer(output, IdMaps.from_text(ids)).add_tree(os.open("/", os.O_RDONLY | os.O_DIRECTORY), b"")
    output.finish()


def _extract_upload(
    ids: str, root: str, path: str, no_overwrite: str, owner: str, zstd_path: str, body: str = ""
) -> None:
    from itertools import chain  # noqa: PLC0415 per operation

    from engine.adapters.trees.socket_body import SocketBody  # noqa: PLC0415 per operation
    from engine.adapters.unpacking.source import read_in_place  # noqa: PLC0415 per operation

    rest = SocketBody(body) if body else None
    chunks = chain(read_in_place(0), rest.read_in_place() if rest else ())
    try:
        _extract(chunks, ids, root, path, no_overwrite, owner, zstd_path)
    finally:
        if rest:
            rest.drain()


def _extract(
    chunks: Iterator[bytes | memoryview],
    ids: str,
    root: str,
    path: str,
    no_overwrite: str,
    owner: str,
    zstd_path: str,
) -> None:
    import resource  # noqa: PLC0415 only here
    from itertools import chain  # noqa: PLC0415 per operation

    from engine.adapters.trees.extract import extract  # noqa: PLC0415 per operation
    from engine.adapters.unpacking import source  # noqa: PLC0415 per operation
    from engine.core.id_maps import IdMaps  # noqa: PLC0415 per operation

    head = b""
    while len(head) < source.MAGIC_BYTES and (more := next(chunks, b"")):
        head += more
    compression = source.detect_compression(head)
    source.load_decompressor(compression, zstd_path)
    resource.setrlimit(resource.RLIMIT_DATA, (_MAX_MEMORY_BYTES, _MAX_MEMORY_BYTES))
    if ids.startswith(NAMESPACE_PREFIX):
        _enter_user_namespace(int(ids.removeprefix(NAMESPACE_PREFIX)))
        ids = ""
    _confine(int(root))
    received = chunks = chain((head,), chunks)
    if compression:
        chunks = source.decompress_stream(lambda _: bytes(next(received, b"")), zstd_path)
    uid, colon, gid = owner.partition(":")
    extract(
        source.StreamSource(chunks),
        path,
        no_overwrite_dir_non_dir=no_overwrite == "1",
        owner=(int(uid), int(gid)) if colon else None,
        ids=IdMaps.from_text(ids),
    )


def _enter_user_namespace(namespace: int) -> None:
    """Enter a user namespace as its root user, dropping all capabilities that this user lacks."""
    from skep.process import linux  # noqa: PLC0415 the other operations do not need ctypes

    try:
        linux.setns(namespace, linux.CLONE_NEWUSER)
    except OSError as error:
        raise OSError(error.errno, f"setns: {error.strerror}") from error
    os.setgroups([])
    os.setresgid(0, 0, 0)
    os.setresuid(0, 0, 0)


def _list_changes(placeholders: str, upper: str, *lowers: str) -> None:
    from engine.adapters.trees.changes import ChangeScanner  # noqa: PLC0415 per operation

    scanner = ChangeScanner(_parse_placeholders(placeholders))
    scanner.scan(*_open_layers_and_chroot(upper, lowers))
    text = b"".join(b"%d%s\0" % (kind, path) for path, kind in scanner.changes)
    view = memoryview(text)
    while view:
        view = view[os.write(1, view) :]


def _pack_layer(ids: str, placeholders: str, upper: str, *lowers: str) -> None:
    from engine.adapters.trees import changes  # noqa: PLC0415 per operation
    from engine.adapters.trees.pack import Packer  # noqa: PLC0415 per operation
    from engine.adapters.trees.tarwriter import TarWriter  # noqa: PLC0415 per operation
    from engine.core.id_maps import IdMaps  # noqa: PLC0415 per operation

    scanner = changes.ChangeScanner(_parse_placeholders(placeholders))
    upper_fd, lower_fds = _open_layers_and_chroot(upper, lowers)
    scanner.scan(upper_fd, lower_fds)
    output = TarWriter(1)
    changes.pack_changes(Packer(output, IdMaps.from_text(ids)), upper_fd, scanner)
    output.finish()


def _parse_placeholders(text: str) -> frozenset[bytes]:
    return frozenset(os.fsencode(text).split(b"\n"))


def _open_layers_and_chroot(upper: str, lowers: tuple[str, ...]) -> tuple[int, list[int]]:
    flags = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
    descriptors = [os.open(path, flags) for path in (upper, *lowers)]
    _confine(descriptors[0])
    return descriptors[0], descriptors[1:]


def _confine(root: int) -> None:
    os.fchdir(root)
    confine_worker(".")


def chroot_into(root: int) -> None:
    """Chroot a thread that has unshared CLONE_FS into an open directory."""
    os.fchdir(root)
    os.chroot(".")
    os.chdir("/")
    os.umask(0)


def format_error(error: Exception) -> str:
    """Return the line that reports an error: its kind, a space, and a message."""
    if isinstance(error, MemoryError):
        return "invalid the tar needs too much memory to unpack"
    if not isinstance(error, OSError):
        return f"invalid {error}"
    return f"{_ERROR_KINDS.get(error.errno or 0, 'io')} {_describe_error(error)}"


def _describe_error(error: OSError) -> str:
    name = error.filename
    if isinstance(name, bytes):
        name = name[:200].decode(errors="replace")
    text = error.strerror or str(error)
    return f"{name}: {text}" if name else text


_OPERATIONS: dict[str, Callable[..., None]] = {
    "pack": _pack,
    "tree": _pack_rootfs,
    "place": _extract_upload,
    "changes": _list_changes,
    "layer": _pack_layer,
}
