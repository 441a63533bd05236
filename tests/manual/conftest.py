"""The examples run on the hosts of tests/integration/cluster."""

from __future__ import annotations

import os
import shutil

import pytest

from tests.integration.cluster.conftest import swarm
from tests.integration.node.images import BUSYBOX

__all__ = ["needs_hosts", "swarm"]

_BINARIES = ("docker", "runc", "conmon", "nft", "ip", "nsenter", "unshare")
needs_hosts = pytest.mark.skipif(
    os.geteuid() != 0 or not BUSYBOX.exists() or not all(map(shutil.which, _BINARIES)),
    reason=f"needs root, busybox-static, {', '.join(_BINARIES)}",
)
