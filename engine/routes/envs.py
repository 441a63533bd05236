"""FastAPI dependencies that give routes their `env`, which the wiring stores in `app.state`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Annotated, Any

from fastapi import Depends, Request

from engine.builder.buildkit.lazy_server import LazyBuildServer
from engine.builder.env import BuildEnv
from engine.containers.env import ContainersEnv
from engine.images.env import ImagesEnv
from engine.system.env import SystemEnv
from engine.volumes.env import VolumesEnv


def _from_app_state(name: str) -> Callable[[Request], Awaitable[Any]]:
    # This is async because FastAPI would run a synchronous dependency in a thread.
    async def read(request: Request) -> Any:
        return getattr(request.app.state, name)

    return read


Builds = Annotated[BuildEnv, Depends(_from_app_state("build_env"))]
Containers = Annotated[ContainersEnv, Depends(_from_app_state("containers_env"))]
Images = Annotated[ImagesEnv, Depends(_from_app_state("images_env"))]
Volumes = Annotated[VolumesEnv, Depends(_from_app_state("volumes_env"))]
System = Annotated[SystemEnv, Depends(_from_app_state("system_env"))]
BuildKit = Annotated[LazyBuildServer, Depends(_from_app_state("build_server"))]
