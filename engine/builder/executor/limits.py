"""The operator's limits for all steps of a build together."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from msgspec.structs import replace

from api.errors import Expired
from api.types.containers import HostConfig
from engine.builder.env import BuildEnv
from engine.builder.executor.cgroup_limits import CgroupLimits
from engine.containers.host_checks import cgroup_of


@asynccontextmanager
async def in_own_group(env: BuildEnv, host: HostConfig) -> AsyncIterator[HostConfig]:
    """Yield a host configuration that puts commands into one limited control group.

    A build without limits needs no group. Errors: Internal.
    """
    limits = env.settings.current.builder.build_limits
    if limits == CgroupLimits():
        yield host
        return
    path = cgroup_of(env.containers, host, f"build-{secrets.token_hex(16)}")
    async with env.cgroups.lend(path, limits):
        yield replace(host, CgroupParent=path)


@asynccontextmanager
async def in_time(env: BuildEnv) -> AsyncIterator[None]:
    """Cancel the block when the build's time is over. Errors: Expired."""
    limit_s = env.settings.current.builder.build_timeout_s or None
    try:
        async with asyncio.timeout(limit_s) as timeout:
            yield
    except TimeoutError as error:
        if not timeout.expired():
            raise
        raise Expired(f"the build ran longer than {limit_s} seconds, the limit here") from error
