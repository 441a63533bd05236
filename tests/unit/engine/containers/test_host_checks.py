"""Reject configurations that the host cannot enforce."""

from __future__ import annotations

import pytest

from engine.containers.create import create
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerCreateRequest, HostConfig
from tests.fakes.node import Daemon, Machine


async def test_inactive_slice_is_refused_as_cgroup_parent() -> None:
    """A cgroup at the path of a slice that systemd has not created would have no limits."""
    daemon = Daemon(Machine())
    await daemon.boot()

    for name in ("apps-limited.slice", "/any/path"):
        host = HostConfig(CgroupParent=name)
        await create(
            daemon.env,
            ContainerCreateRequest(Image="busybox", HostConfig=host),
            admission=UNRESTRICTED,
        )
    host = HostConfig(CgroupParent="apps-gone.slice")
    with pytest.raises(InvalidArgument, match=r"apps-gone\.slice is not active"):
        await create(
            daemon.env,
            ContainerCreateRequest(Image="busybox", HostConfig=host),
            admission=UNRESTRICTED,
        )
