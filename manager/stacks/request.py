"""Open the sealed secrets of a plan or a deploy."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from manager.routing.env import ClusterEnv
from manager.secrets.sealed.core.files import open_secret
from manager.stacks.write.changeset import describe_rejection
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.types.stacks import StackDeployRequest


async def open_sealed_secrets(
    env: ClusterEnv, request: StackDeployRequest
) -> tuple[StackDeployRequest, list[str]]:
    """Return the request with its secrets' data, and an error for each file that does not open.

    Errors:  InvalidArgument, PermissionDenied.
    """
    if not request.SealedSecrets:
        return request, []
    stack = request.Spec.Name
    if env.rights is not UNRESTRICTED:
        env.rights.require("update", "secret", stack)
    specs = {spec.Name: spec for spec in request.Spec.Secrets}
    if len(specs.keys() & {s.Name for s in request.SealedSecrets}) < len(request.SealedSecrets):
        raise InvalidArgument("each of SealedSecrets must name a different secret of Spec.Secrets")
    view, errors = await env.store.read_current(), []
    for sealed in request.SealedSecrets:
        name = sealed.Name
        try:
            specs[name] = await asyncio.to_thread(open_secret, view, stack, specs[name], sealed)
        except InvalidArgument as error:
            errors.append(describe_rejection("secret", name, error))
    spec = replace(request.Spec, Secrets=[*specs.values()])
    return replace(request, Spec=spec, SealedSecrets=[]), errors
