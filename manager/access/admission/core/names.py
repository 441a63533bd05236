"""Check a service's DNS names on shared networks, and its volume names."""

from __future__ import annotations

import re
from bisect import bisect_left
from functools import lru_cache
from typing import Final

from manager.state.objects.network import Network
from manager.state.queries.scopes import get_short_name
from skep.api.access.fields.references import check_name_unlisted
from skep.api.access.ownership import check_name
from skep.api.access.rights import Rights
from skep.api.access.scopes import ScopeIndex
from skep.api.errors import PermissionDenied
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ServiceSpec

TEMPLATE_START: Final = "{{"

_SERVICE_NAME: Final = re.compile(r"\{\{ *\.Service\.Name *\}\}")
_TASK_NAME: Final = re.compile(r"\{\{ *\.Task\.Name *\}\}")
_ID_PLACEHOLDER: Final = re.compile(r"\{\{ *\.(?:(?:Service|Task|Node)\.ID|Task\.Slot) *\}\}")


def get_fixed_prefix(text: str, service_name: str) -> tuple[str, bool]:
    """Return the prefix shared by all expansions of a template, and whether nothing follows it."""
    text = _TASK_NAME.sub(lambda _: f"{service_name}.{TEMPLATE_START}", text)
    prefix, opening, _ = _SERVICE_NAME.sub(lambda _: service_name, text).partition(TEMPLATE_START)
    return (prefix.rstrip(), False) if opening else (prefix, True)  # `{{-` trims white space


def expand_safe_placeholders(text: str, service_name: str) -> str | None:
    """Expand a template with dummy ids; return None if a placeholder could yield arbitrary text."""
    expanded = _ID_PLACEHOLDER.sub("0", _SERVICE_NAME.sub(lambda _: service_name, text))
    return None if TEMPLATE_START in expanded else expanded


def check_dns_names(
    rights: Rights, stack: str, spec: ServiceSpec, old: ServiceSpec | None, network: Network
) -> None:
    """Check a service's new DNS names on a network outside its scope. Errors: PermissionDenied."""
    existing_names = set() if old is None else _list_dns_names(old, stack, network.id)
    for name in sorted(_list_dns_names(spec, stack, network.id) - existing_names):
        _check_dns_name(rights, stack, name, spec.Name, network.spec.Name)


def _list_dns_names(spec: ServiceSpec, stack: str, network_id: str) -> set[str]:
    """Return a service's DNS names on a shared network, excluding its unprefixed short name."""
    configs = [c for c in (*spec.TaskTemplate.Networks, *spec.Networks) if c.Target == network_id]
    aliases = {alias for config in configs for alias in config.Aliases}
    container = spec.TaskTemplate.ContainerSpec or ContainerSpec()
    aliases.discard(get_short_name(spec.Name, stack))
    return {spec.Name, container.Hostname, *aliases} - {""} if configs else set()


def _check_dns_name(rights: Rights, stack: str, name: str, service: str, network: str) -> None:
    """Reject a DNS name that the scope has not reserved.

    Such a name could shadow a service or a domain that clients reach through another network.
    """
    expanded = expand_safe_placeholders(name, service)
    reserving_stack = rights.scopes.find_reserving_stack(expanded or "")
    if (
        expanded is None
        or "." in expanded
        or rights.get_scope(reserving_stack) is not rights.get_scope(stack)
        or _may_expand_outside_scope(rights, stack, name, service)
    ):
        raise PermissionDenied(
            f"the name {name[:100]} of service {service} could hide another scope's service or a "
            f"domain on the shared network {network}: begin it with {stack}_, and use no dots"
        )


def check_volume_name(rights: Rights, stack: str, source: str, service: str) -> None:
    """Check that a service may use a volume name.

    Only the node knows who owns a volume, so the node checks ownership when the task starts.
    Errors:  PermissionDenied.
    """
    rights.require("use", "volume", stack, source)
    scope, (prefix, is_literal) = rights.get_scope(stack), get_fixed_prefix(source, service)
    if scope is None or (is_literal and prefix in scope.Volumes):
        return
    if is_literal:
        check_name(rights, "volume", prefix, stack)
        check_name_unlisted(rights.scopes, "volume", prefix)
    elif _may_expand_outside_scope(rights, stack, source, service):
        raise PermissionDenied(
            f"the volume name {source[:100]} of service {service} could become a name of another "
            f"scope: begin it with {stack}_, or with the service's name and a separator"
        )


def _may_expand_outside_scope(rights: Rights, stack: str, name: str, service: str) -> bool:
    """Return whether a name's placeholders could expand to a name reserved by another scope."""
    prefix, is_literal = get_fixed_prefix(name, service)
    if is_literal:
        return False
    scope = rights.get_scope(stack)
    reserving_scope = rights.get_scope(rights.scopes.find_reserving_stack(f"{prefix}0"))
    if not prefix or (reserving_scope is not None and reserving_scope is not scope):
        return True
    names, prefix = _sort_reserved_names(rights.scopes), prefix.lower()
    completions = names[bisect_left(names, (prefix,)) : bisect_left(names, (f"{prefix}~",))]
    return any(rights.scopes.by_name[scope_name] is not scope for _, scope_name in completions)


@lru_cache(maxsize=2)
def _sort_reserved_names(scopes: ScopeIndex) -> list[tuple[str, ...]]:
    """Return the names of all stacks and shared volumes, each with the name of its scope."""
    return sorted(
        (name.lower(), scope.Name)
        for scope in scopes.by_name.values()
        for name in (*scope.stacks, *scope.Volumes)
    )
