"""Dependencies that give routes their `env`, which the wiring stores in `app.state`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Annotated, Any

from starlette.requests import Request

from api.access.request import AccessRequest
from api.access.unrestricted import UNRESTRICTED
from api.compatibility import CompatibilityLevel
from api.http.principals import get_access_request
from api.http.routing import Depends
from engine.builder.buildkit.lazy_server import LazyBuildServer
from engine.builder.env import BuildEnv
from engine.containers.env import ContainersEnv
from engine.images.env import ImagesEnv
from engine.system.env import SystemEnv
from engine.volumes.env import VolumesEnv


def _from_app_state(name: str) -> Callable[[Request], Awaitable[Any]]:
    async def read(request: Request) -> Any:
        return getattr(request.app.state, name)

    return read


async def _get_images(request: Request) -> ImagesEnv:
    """Return the images that the user sees with the verb and the kind of the request's row."""
    env: ImagesEnv = request.app.state.images_env
    checked = get_access_request(request.scope)
    if checked is None or checked.rights is UNRESTRICTED:
        return env
    from engine.images.access.views import restrict_images  # noqa: PLC0415 - off in most clusters

    return restrict_images(
        env, checked.rights, checked.operation.action, checked.operation.resource
    )


def get_user(request: Request) -> str:
    """Return the client's name in grants; "" for local root, and without a policy."""
    checked = get_access_request(request.scope)
    return "" if checked is None else checked.user


def get_compatibility_level(request: Request) -> CompatibilityLevel:
    """Return the node's compatibility level."""
    env: ContainersEnv = request.app.state.containers_env
    return env.settings.compatibility_level


def restrict_build_env(env: BuildEnv, checked: AccessRequest | None) -> BuildEnv:
    """Return the builder that a request or a gRPC call may use. Errors: PermissionDenied."""
    if checked is None or checked.rights is UNRESTRICTED:
        return env
    from engine.builder.access.views import restrict_builds  # noqa: PLC0415 - off in most clusters

    return restrict_builds(env, checked.rights, checked.operation.action)


async def _get_builds(request: Request) -> BuildEnv:
    return restrict_build_env(request.app.state.build_env, get_access_request(request.scope))


Builds = Annotated[BuildEnv, Depends(_get_builds)]
Containers = Annotated[ContainersEnv, Depends(_from_app_state("containers_env"))]
Images = Annotated[ImagesEnv, Depends(_get_images)]
Volumes = Annotated[VolumesEnv, Depends(_from_app_state("volumes_env"))]
System = Annotated[SystemEnv, Depends(_from_app_state("system_env"))]
BuildKit = Annotated[LazyBuildServer, Depends(_from_app_state("build_server"))]
