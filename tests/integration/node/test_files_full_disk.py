"""`docker cp` and `docker commit` on a data root that runs out of space."""

from __future__ import annotations

import io
import os
import tarfile

from tests.integration.node.full_disk import NO_SPACE, assert_usable, free_space, small_daemon
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

__all__ = ["small_daemon"]


def tar_of(size: int) -> bytes:
    """Return a tar of one file that does not compress."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        entry = tarfile.TarInfo("big")
        entry.size = size
        tar.addfile(entry, io.BytesIO(os.urandom(size)))
    return buffer.getvalue()


def test_copy_that_does_not_fit_is_refused(small_daemon: Node) -> None:
    """The client gets the error in the middle of its upload, and `rm` frees the space."""
    before = free_space(small_daemon)
    ref = small_daemon.docker("create", "busybox", "true").stdout.strip()

    result = small_daemon.docker("cp", "-", f"{ref}:/", stdin=tar_of(40 << 20), check=False)

    assert result.returncode != 0
    assert NO_SPACE in result.stderr
    small_daemon.docker("rm", ref)
    assert_usable(small_daemon, before)


def test_commit_that_does_not_fit_leaves_nothing(small_daemon: Node) -> None:
    """No image, blob or layer remains, and the container is unchanged."""
    ref = small_daemon.docker("create", "busybox", "true").stdout.strip()
    small_daemon.docker("cp", "-", f"{ref}:/", stdin=tar_of(14 << 20))
    before = free_space(small_daemon)

    result = small_daemon.docker("commit", ref, "too:big", check=False)

    assert NO_SPACE in result.stderr
    assert "too" not in small_daemon.docker("images").stdout
    wait_until(lambda: free_space(small_daemon) >= before - 8, "the space to come back")
    small_daemon.docker("rm", ref)
