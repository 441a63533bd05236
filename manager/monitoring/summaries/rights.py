"""Apply the rights of other operations, for the parts of a summary that repeat their responses."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from manager.access.store import restrict_env
from manager.access.targets import find_owner
from manager.routing.env import ClusterEnv
from manager.state.objects.secret import Secret
from skep.api.access.operation import Reach
from skep.api.access.request import AccessRequest
from skep.api.access.rights import MissingRight
from skep.api.access.table import OPERATIONS
from skep.api.access.unrestricted import UNRESTRICTED

_OPERATIONS: Final = {operation.name: operation for operation in OPERATIONS}


def authorize_as(env: ClusterEnv, request: AccessRequest, operation_name: str, ref: str) -> None:
    """Check a reference as the target of another operation.

    Errors:  MissingRight, a NotFound subclass, AmbiguousRef.
    """
    operation, rights = _OPERATIONS[operation_name], request.rights
    assert rights is not UNRESTRICTED
    verb, kind = operation.action, operation.resource
    if not rights.allows_anywhere(verb, kind):
        raise MissingRight(rights.user, verb, kind, "in any scope")
    if operation.reach is Reach.TARGET:
        unfiltered = env.store.view().unfiltered
        owned = find_owner(unfiltered, replace(request, operation=operation, target=ref))
        rights.require(verb, kind, owned.stack, ref)


def list_allowed_secrets(env: ClusterEnv) -> Iterable[Secret]:
    """Return the secrets that a restricted user may list."""
    assert env.rights is not UNRESTRICTED
    return restrict_env(env, env.rights, _OPERATIONS["SecretList"]).store.view().secrets.scan()
