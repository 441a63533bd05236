"""Unpack plain or compressed tar archives for the ADD instruction.

A chrooted child process unpacks each archive, so that no path or link can escape the layer. If
there are lower layers, the child unpacks into an overlay mount on top of them. This module is
loaded by the worker process that runs file operations, so its imports must stay fast.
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
    decompress_stream,
    detect_compression,
    load_decompressor,
)
from engine.adapters.worker_root import confine_worker
from engine.builder.fileops.layer_directory import CopyConflict
from engine.builder.fileops.select_sources import open_source
from engine.core.id_maps import IdMaps
from skep.process.linux import IS_ROOTLESS, ROOTLESS_OVERLAY_OPTIONS, mount

TYPE_CHECKING = False  # importing typing would slow down the worker process

_MAX_MEMORY_BYTES = 1 << 30
_DISABLED_OVERLAY_OPTIONS = ("index", "metacopy", "redirect_dir")
_MAX_ERROR_BYTES = 1000
_SIGNATURE_BYTES = 6  # the length of the longest compression signature (xz)
_USTAR_MAGIC = slice(257, 262)  # the position of "ustar" in a tar header
# These errors indicate a problem with the host, not with the archive.
_HOST_ERRNOS = {str(code) for code in (errno.ENOSPC, errno.EDQUOT, errno.EIO)}


def has_archive_header(fd: int) -> bool:
    """Return whether an open file starts with a compression signature or a tar header."""
    head = os.pread(fd, tar.BLOCK, 0)
    return (
        detect_compression(head[:_SIGNATURE_BYTES]) != ""
        or head[_USTAR_MAGIC] == b"ustar"
        or _is_v7_tar(head)
    )


def _is_archive(fd: int) -> bool:
    """Return whether an open file is a non-empty tar archive, compressed or not."""
    os.lseek(fd, 0, os.SEEK_SET)
    try:
        source = StreamSource(decompress_stream(lambda count: os.read(fd, count)))
        return next(tar.entries(source), None) is not None
    except tar.TarError:
        return False
    finally:
        os.lseek(fd, 0, os.SEEK_SET)


def _is_v7_tar(head: bytes) -> bool:
    """Return whether a block is a pre-ustar header, recognizable only by its checksum."""
    try:
        return next(tar.entries(StreamSource(iter((head,)))), None) is not None
    except tar.TarError:
        return False


class ArchiveUnpacker:
    """Unpacks archives into a layer.

    `scratch` is an empty directory on the layer's file system, which the caller deletes afterwards.
    """

    def __init__(self, upper: int, lower: int, scratch: str) -> None:
        self._upper = os.readlink(f"/proc/self/fd/{upper}")
        self._lower = os.readlink(f"/proc/self/fd/{lower}") if lower >= 0 else ""
        self._scratch = scratch

    def unpack(
        self, archive_fd: int, directory: str, owner: tuple[int, int] | None, id_maps: IdMaps | None
    ) -> None:
        """Unpack an open archive into a directory of the layer. Errors: CopyConflict, OSError."""
        read_fd, write_fd = os.pipe()
        child_pid = os.fork()
        if child_pid == 0:
            os.close(read_fd)
            os._exit(self._unpack_in_child(archive_fd, directory, owner, id_maps, write_fd))
        os.close(write_fd)
        error_report = b""
        while chunk := os.read(read_fd, _MAX_ERROR_BYTES):
            error_report += chunk
        os.close(read_fd)
        _, status = os.waitpid(child_pid, 0)
        if status != 0:
            error_number, _, message = error_report.decode(errors="replace").partition(" ")
            if error_number in _HOST_ERRNOS:
                raise OSError(int(error_number), os.strerror(int(error_number)), message)
            raise CopyConflict(
                f"cannot unpack: {message or 'the process exited without an error message'}"
            )

    def _unpack_in_child(
        self,
        archive_fd: int,
        directory: str,
        owner: tuple[int, int] | None,
        id_maps: IdMaps | None,
        error_fd: int,
    ) -> int:
        try:
            load_decompressor(detect_compression(os.pread(archive_fd, _SIGNATURE_BYTES, 0)), "")
            resource.setrlimit(resource.RLIMIT_DATA, (_MAX_MEMORY_BYTES, _MAX_MEMORY_BYTES))
            self._chroot()
            chunks = decompress_stream(lambda count: os.read(archive_fd, count))
            extract(
                StreamSource(chunks),
                directory,
                no_overwrite_dir_non_dir=False,
                owner=owner,
                ids=id_maps,
            )
        except OSError as error:
            report = f"{error.errno or 0} {_format_os_error(error)}"
        except (ValueError, MemoryError) as error:
            report = f"0 {str(error) or 'out of memory'}"
        else:
            return 0
        os.write(error_fd, report.encode(errors="replace")[:_MAX_ERROR_BYTES])
        return 1

    def _chroot(self) -> None:
        """Chroot into the layer, through an overlay mount if there are lower layers."""
        root = self._upper
        if self._lower:
            unshare_mounts()
            os.chdir(self._scratch)
            os.mkdir("work")
            os.mkdir("root")
            # Use symlinks: the real paths may contain `,` or `:`, which separate mount options.
            os.symlink(self._lower, "below")
            os.symlink(self._upper, "upper")
            options = "".join(
                f",{name}=off"
                for name in _DISABLED_OVERLAY_OPTIONS
                if os.path.exists(f"/sys/module/overlay/parameters/{name}")
            )
            if IS_ROOTLESS:
                options = ROOTLESS_OVERLAY_OPTIONS
            data = f"lowerdir=below,upperdir=upper,workdir=work{options}"
            mount("overlay", "root", "overlay", 0, data)
            root = "root"
        confine_worker(root)


def open_archive(root: int, path: str) -> int | None:
    """Resolve a path inside the root, and open it if it is an archive; else return None."""
    path_fd = open_source(root, path, os.O_PATH)
    try:
        if not stat.S_ISREG(os.fstat(path_fd).st_mode):
            return None
        fd = os.open(f"/proc/self/fd/{path_fd}", os.O_RDONLY | os.O_CLOEXEC)
    finally:
        os.close(path_fd)
    if has_archive_header(fd) and _is_archive(fd):
        return fd
    os.close(fd)
    return None


def _format_os_error(error: OSError) -> str:
    name = error.filename
    if isinstance(name, bytes):
        name = name[:200].decode(errors="replace")
    return f"{name}: {error.strerror}" if name else str(error.strerror or error)
