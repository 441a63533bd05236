"""Archives that ADD unpacks: tars, plain or compressed.

They are unpacked by a process of its own, locked into the tree, so that no path or link of theirs
leads out of it. Where there is something below the layer, the kernel puts both together for it.
Helper processes load this file.
"""

from __future__ import annotations

import errno
import os
import resource
import stat

from engine.adapters.mounts import unshare_mounts
from engine.adapters.trees.extract import extract
from engine.adapters.unpacking import tar
from engine.adapters.unpacking.source import (
    StreamSource,
    compression,
    decompressed,
    load_decompressor,
)
from engine.builder.fileops.layer_directory import Refused
from engine.builder.fileops.select_sources import open_pick
from process.linux import mount

TYPE_CHECKING = False  # the module typing costs a process milliseconds
if TYPE_CHECKING:
    from engine.core.runtime.id_maps import IdMaps

_MEMORY_BYTES = 1 << 30
_OPTIONS = ("index", "metacopy", "redirect_dir")
_WORDS_BYTES = 1000
_OURS = {str(each) for each in (errno.ENOSPC, errno.EDQUOT, errno.EIO)}  # not the archive's fault


def looks_packed(opened: int) -> bool:
    """Tell whether an open file is compressed, or begins as a tar does."""
    head = os.pread(opened, tar.BLOCK, 0)
    return compression(head[:6]) != "" or head[257:262] == b"ustar" or _is_old_tar(head)


def _is_archive(opened: int) -> bool:
    """Tell whether an open file is a tar with something in it, compressed or not."""
    os.lseek(opened, 0, os.SEEK_SET)
    try:
        source = StreamSource(decompressed(lambda count: os.read(opened, count)))
        return next(tar.entries(source), None) is not None
    except tar.TarError:
        return False
    finally:
        os.lseek(opened, 0, os.SEEK_SET)


def _is_old_tar(head: bytes) -> bool:
    """Tell whether a block is a header of before ustar: only its checksum says so."""
    try:
        return next(tar.entries(StreamSource(iter((head,)))), None) is not None
    except tar.TarError:
        return False


class Unpacker:
    """Unpacks into the tree of a layer.

    `scratch` is an empty directory on the layer's file system, of no use afterwards.
    """

    def __init__(self, upper: int, below: int, scratch: str) -> None:
        self._upper = os.readlink(f"/proc/self/fd/{upper}")
        self._below = os.readlink(f"/proc/self/fd/{below}") if below >= 0 else ""
        self._scratch = scratch

    def unpack(
        self, archive: int, directory: str, owner: tuple[int, int] | None, ids: IdMaps | None
    ) -> None:
        """Unpack an open file into a directory of the tree. Errors: Refused, OSError."""
        reader, writer = os.pipe()
        child = os.fork()
        if child == 0:
            os.close(reader)
            os._exit(self._run(archive, directory, owner, ids, writer))
        os.close(writer)
        words = b""
        while more := os.read(reader, _WORDS_BYTES):
            words += more
        os.close(reader)
        _, status = os.waitpid(child, 0)
        if status != 0:
            number, _, text = words.decode(errors="replace").partition(" ")
            if number in _OURS:
                raise OSError(int(number), os.strerror(int(number)), text)
            raise Refused(f"cannot unpack: {text or 'the process ended without a word'}")

    def _run(
        self,
        archive: int,
        directory: str,
        owner: tuple[int, int] | None,
        ids: IdMaps | None,
        words: int,
    ) -> int:
        try:
            load_decompressor(compression(os.pread(archive, 6, 0)), "")
            resource.setrlimit(resource.RLIMIT_DATA, (_MEMORY_BYTES, _MEMORY_BYTES))
            self._enter()
            chunks = decompressed(lambda count: os.read(archive, count))
            extract(
                StreamSource(chunks),
                directory,
                no_overwrite_dir_non_dir=False,
                owner=owner,
                ids=ids,
            )
        except OSError as error:
            text = f"{error.errno or 0} {_shown(error)}"
        except (ValueError, MemoryError) as error:
            text = f"0 {error or 'it needs too much memory'}"
        else:
            return 0
        os.write(words, text.encode(errors="replace")[:_WORDS_BYTES])
        return 1

    def _enter(self) -> None:
        """Make the tree this process's root, with the layer mounted over what is below it."""
        root = self._upper
        if self._below:
            unshare_mounts()
            os.chdir(self._scratch)
            os.mkdir("work")
            os.mkdir("root")
            # By links, since the options have no place for commas and colons.
            os.symlink(self._below, "below")
            os.symlink(self._upper, "upper")
            options = "".join(
                f",{name}=off"
                for name in _OPTIONS
                if os.path.exists(f"/sys/module/overlay/parameters/{name}")
            )
            data = f"lowerdir=below,upperdir=upper,workdir=work{options}"
            mount("overlay", "root", "overlay", 0, data)
            root = "root"
        os.chdir(root)
        os.chroot(".")
        os.chdir("/")
        os.umask(0)


def open_archive(root: int, path: str) -> int | None:
    """Open what a path of a tree means, if it is an archive; None for everything else."""
    found = open_pick(root, path, os.O_PATH)
    try:
        if not stat.S_ISREG(os.fstat(found).st_mode):
            return None
        opened = os.open(f"/proc/self/fd/{found}", os.O_RDONLY | os.O_CLOEXEC)
    finally:
        os.close(found)
    if looks_packed(opened) and _is_archive(opened):
        return opened
    os.close(opened)
    return None


def _shown(error: OSError) -> str:
    name = error.filename
    if isinstance(name, bytes):
        name = name[:200].decode(errors="replace")
    return f"{name}: {error.strerror}" if name else str(error.strerror or error)
