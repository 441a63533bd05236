"""Check that a container still uses only what its scope may use.

The policy can take a volume or a network from a scope after admission, as when it moves a stack to
another scope. The container keeps both, so entering it would give access to them.
"""

from __future__ import annotations

from collections.abc import Iterator

from engine.access.entitlements import iter_with_joined
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from skep.api.access.fields.references import ListedKind, check_reference
from skep.api.access.scopes import ScopeIndex
from skep.api.errors import PermissionDenied


def check_held_references(env: ContainersEnv, scopes: ScopeIndex, record: ContainerRecord) -> None:
    """Refuse a container that holds a volume or network outside its scope.

    An administrator's container may hold objects that belong to no scope.
    Errors:  PermissionDenied.
    """
    for container in iter_with_joined(env, record):
        for kind, name, owner, was_checked in _iter_references(env, container):
            if not was_checked and owner not in scopes.by_stack:
                continue
            try:
                check_reference(scopes, record.stack, kind, name, owner)
            except PermissionDenied as denial:
                raise PermissionDenied(
                    f"the stack {record.stack} lacks the right 'use {kind}' on {name}, which the "
                    f"container {container.name} uses: create the container again without it, or "
                    f"ask an administrator to list it in the scope's '{kind}s'"
                ) from denial


def _iter_references(
    env: ContainersEnv, record: ContainerRecord
) -> Iterator[tuple[ListedKind, str, str, bool]]:
    """Yield each object's kind, name and owner, and whether the node has checked its use."""
    for mount in record.mounts:
        if volume := env.volumes.store.find(mount.volume):
            # A task may adopt a plugin's volume without a check.
            was_checked = record.is_restricted and (volume.is_local or not record.is_task)
            yield "volume", volume.name, volume.stack, was_checked
    # A stopped container is on no network, and its start checks them.
    sandbox = env.networks.store.sandbox(record.id) if record.state.has_process else None
    for endpoint in sandbox.endpoints if sandbox else ():
        network = env.networks.store.find(endpoint.network_id)
        if network and not (endpoint.is_hidden or network.is_ingress or network.name == "none"):
            yield "network", network.name, network.stack, record.is_confined
