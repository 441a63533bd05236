"""FastAPI dependencies that give routes their environments, which wiring.py sets on the app."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Annotated, Any

from fastapi import Depends, Request

from manager.access.audited_store import AuditedStore
from manager.access.checked_store import CheckedStore
from manager.access.core.lockout import run_without_lockout
from manager.access.store import restrict_env
from manager.monitoring.events.env import EventsEnv
from manager.raft.leadership import ApiRequest, ApiResponse
from manager.routing.env import ClusterEnv
from manager.routing.manager_env import ManagerEnv
from manager.server.local_call import serve_local
from skep.api.access.identity import UserIdentity, identify
from skep.api.access.operation import Operation, Reach
from skep.api.access.principal import PrincipalKind
from skep.api.access.request import AccessRequest
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.principals import get_access_request, get_annotations, get_operation, get_rights
from skep.api.http.query import Arguments, parse_pairs
from skep.process.times import SECOND_NS

FORCE_QUERY = {"force": (bool, "Proceed even if the sender is no administrator afterwards.")}
"""The parameter of each change of users, credentials, grants or the policy."""


def _create_dependency(name: str) -> Callable[[Request], Awaitable[Any]]:
    # A coroutine function, since FastAPI runs synchronous dependencies in a thread pool.
    async def get_env(request: Request) -> Any:
        return getattr(request.app.state, name)

    return get_env


async def _get_cluster_env(request: Request) -> ClusterEnv:
    env: ClusterEnv = request.app.state.cluster_env
    if (annotations := get_annotations(request.scope)) is not None:
        # Beneath a restricted user's store, so that it sees only the changes that are admitted.
        env = replace(env, store=AuditedStore(env.store, annotations))
    checked = get_access_request(request.scope)
    if checked is None:
        return restrict(env, request)
    if _concerns_stacks(checked.operation):
        return restrict(env, request)
    return _guard_against_lockout(env, request, checked)


def _guard_against_lockout(env: ClusterEnv, request: Request, checked: AccessRequest) -> ClusterEnv:
    """Return an environment in which an administrator's writes cannot lock that user out."""
    operation, principal = checked.operation, checked.principal
    if operation.method == "GET" or operation.reach is Reach.PUBLIC or operation.name == "Logout":
        return env
    enforcer: PolicyEnforcer = request.app.state.enforcer
    if (
        checked.rights is not UNRESTRICTED
        or enforcer.is_exempt(principal)
        or principal.role  # a limited socket has its role from the service's label
        or Arguments(parse_pairs(checked.query)).strict_boolean("force")
    ):
        return env
    if principal.kind is PrincipalKind.UNVERIFIED:  # no grant can name an older daemon's client
        identity = UserIdentity(f"unverified {principal.name}")
    else:
        identity = identify(principal, enforcer.source, env.store.now_ns() / SECOND_NS)
    has_logged_in = bool(principal.credential_id)
    check = partial(run_without_lockout, identity=identity, has_logged_in=has_logged_in)
    return replace(env, store=CheckedStore(env.store, check))


def restrict(env: ClusterEnv, request: Request) -> ClusterEnv:
    """Return the environment that limits a request to its user's rights."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return env
    return restrict_env(env, rights, get_operation(request.scope))


def _concerns_stacks(operation: Operation) -> bool:
    """Return False for logins, grants and the like, whose routes apply rules of their own."""
    is_open = operation.reach in (Reach.PUBLIC, Reach.SELF)
    return not is_open and operation.resource not in ("access", "audit")


Cluster = Annotated[ClusterEnv, Depends(_get_cluster_env)]
Events = Annotated[EventsEnv, Depends(_create_dependency("events_env"))]
Manager = Annotated[ManagerEnv, Depends(_create_dependency("manager_env"))]


async def _get_local_api(request: Request) -> Callable[[ApiRequest], Awaitable[ApiResponse]]:
    return partial(serve_local, request.app)


LocalApi = Annotated[Callable[[ApiRequest], Awaitable[ApiResponse]], Depends(_get_local_api)]
