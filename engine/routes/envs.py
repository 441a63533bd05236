"""FastAPI dependencies that give routes their `env`, with stores filtered for the requesting user.

The unfiltered environments are stored in `app.state`; routes must never read them directly.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Final

from starlette.requests import Request

from engine.access.containers import ContainerGuard
from engine.access.stores import restrict_containers, restrict_volumes
from engine.builder.access.views import restrict_builds
from engine.builder.buildkit.server import BuildKitServer
from engine.builder.env import BuildEnv
from engine.containers.env import ContainersEnv
from engine.images.access.views import list_scopes, restrict_images, restrict_to_scopes
from engine.images.env import ImagesEnv
from engine.system.env import SystemEnv
from engine.system_views import restrict_system
from engine.trust.enforcer import TrustEnforcer
from engine.volumes.env import VolumesEnv
from skep.api.access.operation import Action
from skep.api.access.request import AccessRequest
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.compatibility import CompatibilityLevel
from skep.api.http.principals import get_access_request, get_operation, get_rights
from skep.api.http.routing import Depends

_ACTION_OVERRIDES: Final[Mapping[str, Action]] = {"ImageCommit": "export"}
"""Operations whose access to a container is authorized as a different action than their own."""
_ENTITLEMENT_EXEMPT: Final = frozenset(
    f"Container{name}"
    for name in (
        *("Inspect", "Top", "Logs", "Changes", "Stats", "Wait", "Resize"),
        *("Stop", "Kill", "Pause", "Unpause", "Rename", "Delete"),
    )
)
"""Operations that are exempt from entitlement checks, as they give no access inside a container.

For all others, the user must hold every entitlement that the container's configuration needs, and
the container's scope must still be allowed its volumes and networks.
"""


async def _get_buildkit_server(request: Request) -> BuildKitServer:
    server: BuildKitServer = request.app.state.build_server
    return server


async def _get_images(request: Request) -> ImagesEnv:
    """Return the images env, restricted to the user's rights for this action and resource."""
    env: ImagesEnv = request.app.state.images_env
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return env
    operation = get_operation(request.scope)
    return restrict_images(env, rights, operation.action, operation.resource)


async def _get_own_images(request: Request) -> ImagesEnv:
    """Return the user's images. Only a right in the whole cluster lists the shared images too."""
    env: ImagesEnv = request.app.state.images_env
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return env
    verb = get_operation(request.scope).action
    scope_names = list_scopes(rights, verb, "image")
    include_shared = verb == "list" and scope_names is UNRESTRICTED
    return restrict_to_scopes(env, rights, scope_names, include_shared=include_shared)


async def _get_containers(request: Request) -> ContainersEnv:
    """Return the containers env, restricted to the user's rights. Errors: PermissionDenied."""
    env: ContainersEnv = request.app.state.containers_env
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return env
    operation = get_operation(request.scope)
    if operation.path.startswith("/containers/{") and operation.name not in _ENTITLEMENT_EXEMPT:
        ContainerGuard(env, rights).check_entry(request.path_params["ref"])
    return restrict_containers(env, rights, _ACTION_OVERRIDES.get(operation.name, operation.action))


async def _get_volumes(request: Request) -> VolumesEnv:
    env: VolumesEnv = request.app.state.volumes_env
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return env
    return restrict_volumes(env, rights, get_operation(request.scope).action)


async def _get_system(request: Request) -> SystemEnv:
    env: SystemEnv = request.app.state.system_env
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return env
    return restrict_system(env, request.app.state.build_env, rights)


async def _get_trust(request: Request) -> TrustEnforcer:
    env: ContainersEnv = request.app.state.containers_env
    return env.trust


def get_ping_state(request: Request) -> str:
    """Return the node's swarm state, which is visible to every client."""
    env: SystemEnv = request.app.state.system_env
    return env.cluster.ping_state()


def get_user(request: Request) -> str:
    """Return the client's user name in the access policy; "" for local root or without a policy."""
    access_request = get_access_request(request.scope)
    return "" if access_request is None else access_request.user


def get_compatibility_level(request: Request) -> CompatibilityLevel:
    """Return the node's compatibility level."""
    env: ContainersEnv = request.app.state.containers_env
    return env.settings.compatibility_level


def restrict_build_env(env: BuildEnv, access_request: AccessRequest | None) -> BuildEnv:
    """Return the build env that a request or a gRPC call may use. Errors: PermissionDenied."""
    if access_request is None or access_request.rights is UNRESTRICTED:
        return env
    return restrict_builds(env, access_request.rights, access_request.operation.action)


async def _get_builds(request: Request) -> BuildEnv:
    if get_rights(request.scope) is UNRESTRICTED:
        env: BuildEnv = request.app.state.build_env
        return env
    return restrict_build_env(request.app.state.build_env, get_access_request(request.scope))


Builds = Annotated[BuildEnv, Depends(_get_builds)]
Containers = Annotated[ContainersEnv, Depends(_get_containers)]
Images = Annotated[ImagesEnv, Depends(_get_images)]
OwnImages = Annotated[ImagesEnv, Depends(_get_own_images)]
Volumes = Annotated[VolumesEnv, Depends(_get_volumes)]
System = Annotated[SystemEnv, Depends(_get_system)]
Trust = Annotated[TrustEnforcer, Depends(_get_trust)]
BuildKit = Annotated[BuildKitServer, Depends(_get_buildkit_server)]
