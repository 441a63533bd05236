"""A machine's disk: ext4 in a file, which can fill up, hang, and lose its unsynced writes."""

import fcntl
import os
import struct
from contextlib import contextmanager, suppress

from tests.integration.cluster.lan import run

_SIZE = "32G"
_EXT4_IOC_SHUTDOWN, _NO_LOG_FLUSH = 0x8004587D, 2
_BLOCK_BYTES = 4096


class Disk:
    """A sparse image, mounted at `folder` through a loop device."""

    def __init__(self, image, folder):
        self._image, self._folder = image, folder
        run("truncate", "--size", _SIZE, str(image))
        run("mkfs.ext4", "-q", "-m", "0", "-J", "size=32", "-E", "lazy_journal_init=1", str(image))
        self._mount()
        (folder / "lost+found").rmdir()
        folder.chmod(0o711)

    def sync(self):
        run("sync", "--file-system", str(self._folder))

    def fill(self):
        """Reserve all free blocks. That writes no data, so the image stays small."""
        self._check_mounted()
        with suppress(OSError), (self._folder / "filler").open("ab") as filler:
            size = 1 << 30
            while size >= _BLOCK_BYTES:
                try:
                    os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, size)
                except OSError:
                    size //= 2

    def free(self):
        (self._folder / "filler").unlink()

    @contextmanager
    def hung(self):
        """Block every write, as a stalled network disk does."""
        self._check_mounted()
        try:
            run("fsfreeze", "--freeze", str(self._folder))
            yield
        finally:
            run("fsfreeze", "--unfreeze", str(self._folder))

    def fail(self):
        """Drop all that was not synced, and answer with I/O errors until `remount`."""
        if self._has_failed:
            return
        self._check_mounted()
        self._has_failed = True
        descriptor = os.open(self._folder, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, _EXT4_IOC_SHUTDOWN, struct.pack("I", _NO_LOG_FLUSH))
        finally:
            os.close(descriptor)

    def take_snapshot(self):
        """Return a copy of the image, as a hypervisor takes it."""
        snapshot = self._image.with_suffix(".snapshot")
        with self.hung():
            run("cp", "--sparse=always", str(self._image), str(snapshot))
        return snapshot

    def remount(self, snapshot=None):
        """Mount a failed disk again, which replays its journal; or mount a snapshot instead."""
        run("umount", "--lazy", str(self._folder))
        self._folder.rmdir()  # this detaches the mount in the other machines' namespaces too
        # The old loop device may linger, and a mount of the same file would reuse it.
        copy = self._image.with_suffix(".new")
        run("cp", "--sparse=always", str(snapshot or self._image), str(copy))
        self._image.unlink()  # ext4 would flush a file that replaces another
        copy.rename(self._image)
        self._mount()

    def _mount(self):
        self._has_failed = False
        self._folder.mkdir(exist_ok=True)
        run("mount", "-o", "loop,noinit_itable", str(self._image), str(self._folder))

    def _check_mounted(self):
        """Keep a fault from hitting the file system of the machine that runs the test."""
        source = run("findmnt", "-n", "-o", "SOURCE", "--mountpoint", str(self._folder))
        assert source.startswith("/dev/loop"), f"{self._folder} is no disk of its own"
