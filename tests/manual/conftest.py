"""The examples run on the hosts of tests/cluster."""

from __future__ import annotations

import os
import shutil

import pytest

from tests.cluster.conftest import swarm
from tests.root.images import BUSYBOX

__all__ = ["needs_hosts", "swarm"]

_PROGRAMS = ("docker", "runc", "conmon", "nft", "ip", "nsenter", "unshare")
needs_hosts = pytest.mark.skipif(
    os.geteuid() != 0 or not BUSYBOX.exists() or not all(map(shutil.which, _PROGRAMS)),
    reason=f"needs root, busybox-static, {', '.join(_PROGRAMS)}",
)
