"""Find the owner of the object that a manager API request targets."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from manager.access.core.view import list_shared_names
from manager.orchestrator.claims.operations import resolve_claims
from manager.state.core.query import View
from manager.state.core.table_types import Table
from manager.state.core.tables import CONFIGS, NETWORKS, NODES, SECRETS
from manager.state.objects.owners import get_owner
from manager.state.objects.task import Task
from manager.state.queries.secret_versions import get_original_name, list_versions
from manager.state.refs import resolve, resolve_service, resolve_task
from manager.tunnel.core.references import require_exec_task, require_task
from skep.api.access.request import AccessRequest, OwnedObject
from skep.api.access.unrestricted import UNRESTRICTED


def find_owner(view: View, request: AccessRequest) -> OwnedObject:  # noqa: C901 - one case per kind
    """Return the object in a request's path, with its owner. Errors: NotFound, AmbiguousRef."""
    ref = request.target
    match request.operation.target_kind:
        case "service":
            service = resolve_service(view.services, ref)
            owned = OwnedObject(get_owner(service), service.id, service.spec.Name)
        case "task":
            owned = _to_owned_task(view, resolve_task(view.tasks, ref))
        case "container":
            owned = _to_owned_task(view, require_task(view, ref))
        case "exec":
            owned = replace(_to_owned_task(view, require_exec_task(view, ref)), id="")
        case "stack":
            owned = OwnedObject(ref, name=ref)
        case "secret":
            owned = _find_secret_or_config(view, SECRETS, request)
        case "config":
            owned = _find_secret_or_config(view, CONFIGS, request)
        case "network":
            network = resolve(NETWORKS, view.networks, ref)
            owner = get_owner(network) or _find_sharing_stack(request, NETWORKS, network.spec.Name)
            owned = OwnedObject(owner, network.id, network.spec.Name)
        case "node":
            node = resolve(NODES, view.nodes, ref)
            owned = OwnedObject("", node.id, node.display_name)
        case "claim":
            claim = resolve_claims(view, ref, request.rights)[0]
            owned = OwnedObject(get_owner(claim), name=claim.name)
        case _:
            owned = OwnedObject("")
    return owned


def _to_owned_task(view: View, task: Task) -> OwnedObject:
    return OwnedObject(get_owner(view.services.get(task.service_id)), task.id, task.name)


def _find_secret_or_config(view: View, table: Table[Any], request: AccessRequest) -> OwnedObject:
    """Look up a secret or config. The user needs permission for all of its versions."""
    rows, ref, operation = view.rows(table), request.target, request.operation
    versions = list_versions(rows, ref) if operation.accepts_removed else []
    version = versions[-1] if versions else resolve(table, rows, ref)
    name = get_original_name(version)
    owner = get_owner(version)
    if request.rights is not UNRESTRICTED:
        version_owners = {
            get_owner(other) for other in (*list_versions(rows, name), *rows.by(name=name))
        }
        for other_owner in version_owners - {owner}:
            request.rights.require(operation.action, operation.resource, other_owner, ref)
    return OwnedObject(owner or _find_sharing_stack(request, table, name), version.id, name)


def _find_sharing_stack(request: AccessRequest, table: Table[Any], name: str) -> str:
    """Return a stack through which the user may inspect a shared object; "" if there is none."""
    rights, operation = request.rights, request.operation
    if rights is UNRESTRICTED or operation.action != "inspect":
        return ""
    stacks = sorted(rights.list_granted_stacks("inspect", operation.resource))
    scopes = rights.scopes.by_stack
    return next((s for s in stacks if name in list_shared_names(scopes[s], table.kind)), "")
