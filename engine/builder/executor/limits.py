"""Enforce the daemon's resource limits and timeout on a whole build."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from msgspec.structs import replace

from engine.builder.env import BuildEnv
from engine.builder.executor.cgroup_limits import CgroupLimits
from engine.containers.cgroups import resolve_cgroups_path
from skep.api.errors import Expired
from skep.api.types.containers import HostConfig


@asynccontextmanager
async def limit_resources(env: BuildEnv, host_config: HostConfig) -> AsyncIterator[HostConfig]:
    """Yield a host config that puts all steps of the build into one limited cgroup.

    A build without limits needs no cgroup. Errors: Internal.
    """
    limits = env.settings.current.builder.build_limits
    if limits == CgroupLimits():
        yield host_config
        return
    name = f"build-{secrets.token_hex(16)}"
    path = resolve_cgroups_path(env.containers, host_config, name, may_use_systemd=False)
    async with env.cgroups.create(path, limits):
        yield replace(host_config, CgroupParent=path)


@asynccontextmanager
async def limit_duration(env: BuildEnv) -> AsyncIterator[None]:
    """Cancel the block when the build timeout expires. Errors: Expired."""
    timeout_s = env.settings.current.builder.build_timeout_s or None
    try:
        async with asyncio.timeout(timeout_s) as timeout:
            yield
    except TimeoutError as error:
        if not timeout.expired():
            raise
        raise Expired(
            f"the build ran longer than the daemon's limit of {timeout_s} seconds"
        ) from error
