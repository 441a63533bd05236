"""Check a service's references to secrets, configs, networks, volumes and other services."""

from __future__ import annotations

from collections.abc import Iterator

from manager.access.admission.core.names import check_dns_names, check_volume_name
from manager.gateway.core.maintenance import find_page_config
from manager.gateway.core.wildcards import is_zones_secret
from manager.orchestrator.core.dependencies import find_service, parse_dependencies
from manager.secrets.core.label_references import (
    SECRET_LABELS,
    collect_referring_labels,
    parse_secret_names,
)
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import find_secret, get_original_name
from skep.api.access.fields.references import ListedKind, check_reference, get_listed_names
from skep.api.access.ownership import check_name
from skep.api.access.rights import AdminRequired, Rights
from skep.api.errors import PermissionDenied
from skep.api.labels.certificate import get_certificate_settings
from skep.api.labels.table.http_options import MAINTENANCE_PAGE
from skep.api.labels.table.rollout_checks import ROLLOUT_SMOKE
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec


def check_references(
    tx: Transaction, rights: Rights, stack: str, spec: ServiceSpec, old: ServiceSpec | None
) -> None:
    """Check that a service of a stack may use every object it references. Errors: PermissionDenied.

    Unchanged references are checked too: changing a service's command can expose its secrets.
    """
    for item in iter_secrets_and_configs(tx, spec):
        _check_secret_or_config(tx, rights, stack, item)
    if label := spec.Labels.get(NAMESPACE_LABEL):
        # Check the stack-prefixed name too, since such a secret takes precedence once it exists.
        for name in _list_label_secret_names(spec):
            check_name(rights, "secret", f"{label}_{name}", stack)
        if page := MAINTENANCE_PAGE.read(spec.Labels):
            check_name(rights, "config", f"{label}_{page}", stack)
    _check_networks(tx, rights, stack, spec, old)
    for mount in _get_container(spec).Mounts:
        if mount.Type in ("volume", "cluster") and mount.Source:
            check_volume_name(rights, stack, mount.Source, spec.Name)
    _check_services(tx, rights, stack, spec)


def check_new_secrets_and_configs(view: View, rights: Rights, spec: ServiceSpec) -> None:
    """Refuse another scope's secrets and configs before a validation error can leak their data.

    Errors:  PermissionDenied.
    """
    stored = view.services.find(name=spec.Name)
    already_used_ids = (
        {item.id for item in iter_secrets_and_configs(view, stored.spec)} if stored else set()
    )
    for item in iter_secrets_and_configs(view, spec):
        kind, name = _get_kind(item), get_original_name(item)
        stacks_with_access = (
            stack
            for stack in rights.list_granted_stacks("use", kind)
            if name in get_listed_names(rights.scopes.by_stack[stack], kind)
        )
        if item.id not in already_used_ids and not any(stacks_with_access):
            rights.require("use", kind, get_owner(item), name)


def iter_unreadable_ids(
    tx: Transaction, rights: Rights, stack: str, spec: ServiceSpec
) -> Iterator[str]:
    """Yield the ids of a spec's secrets and configs that the user could not give to a task."""
    for item in iter_secrets_and_configs(tx, spec):
        try:
            rights.require("update", "service", stack)
            _check_secret_or_config(tx, rights, stack, item)
        except PermissionDenied:
            yield item.id


def iter_used_objects(view: View, spec: ServiceSpec) -> Iterator[tuple[ListedKind, str, str]]:
    """Yield the kind, name and owner of each stored secret, config and network of a spec."""
    for item in iter_secrets_and_configs(view, spec):
        yield _get_kind(item), get_original_name(item), get_owner(item)
    for config in (*spec.TaskTemplate.Networks, *spec.Networks):
        if network := view.networks.get(config.Target):
            yield "network", network.spec.Name, get_owner(network)


def iter_secrets_and_configs(
    state: View | Transaction, spec: ServiceSpec
) -> Iterator[Secret | Config]:
    """Yield the stored secrets and configs that a spec mounts, or names in a label."""
    container = _get_container(spec)
    # Services from a stack file have no ids yet, so fall back to the names.
    secrets = (
        state.secrets.get(r.SecretID) or state.secrets.find(name=r.SecretName)
        for r in container.Secrets
    )
    configs = (
        state.configs.get(r.ConfigID) or state.configs.find(name=r.ConfigName)
        for r in container.Configs
    )
    yield from filter(None, secrets)
    yield from filter(None, configs)
    yield from iter_label_secrets(state, spec)
    yield from filter(None, [find_page_config(state, spec.Labels)])


def iter_label_secrets(state: View | Transaction, spec: ServiceSpec) -> Iterator[Secret]:
    """Yield the stored secrets that a service's labels name."""
    names = _list_label_secret_names(spec)
    return filter(None, (find_secret(state, spec.Labels, name) for name in names))


def _list_label_secret_names(spec: ServiceSpec) -> list[str]:
    labels = collect_referring_labels(spec)
    certificate = get_certificate_settings(labels)
    names = [name for label in SECRET_LABELS for name in parse_secret_names(labels, label)]
    return names if certificate is None else [*names, *certificate.secrets]


def _get_container(spec: ServiceSpec) -> ContainerSpec:
    return spec.TaskTemplate.ContainerSpec or ContainerSpec()


def _get_kind(item: Secret | Config) -> ListedKind:
    return "secret" if isinstance(item, Secret) else "config"


def _check_secret_or_config(
    tx: Transaction, rights: Rights, stack: str, item: Secret | Config
) -> None:
    """Check both the referenced version and the current one, which a rotation would swap in."""
    kind, name = _get_kind(item), get_original_name(item)
    current = (tx.secrets if kind == "secret" else tx.configs).find(name=name)
    for version in (item, current or item):
        _check_use(rights, stack, kind, name, get_owner(version))
    if isinstance(item, Secret) and is_zones_secret(tx, item):
        raise AdminRequired(rights.user, f"the secret {name} with the swarm's DNS credentials")


def _check_use(rights: Rights, stack: str, kind: ListedKind, name: str, owner: str) -> None:
    check_reference(rights.scopes, stack, kind, name, owner)
    rights.require("use", kind, stack, name)


def _check_networks(
    tx: Transaction, rights: Rights, stack: str, spec: ServiceSpec, old: ServiceSpec | None
) -> None:
    scope = rights.get_scope(stack)
    for network_id in {config.Target for config in (*spec.TaskTemplate.Networks, *spec.Networks)}:
        network = tx.networks.get(network_id)
        if network is None:  # a predefined network, which fields.py checks
            continue
        owner = get_owner(network)
        _check_use(rights, stack, "network", network.spec.Name, owner)
        if scope is not None and rights.get_scope(owner) is not scope:
            check_dns_names(rights, stack, spec, old, network)


def _check_services(tx: Transaction, rights: Rights, stack: str, spec: ServiceSpec) -> None:
    """Check a service's dependencies and the smoke-test job of its rollouts."""
    scope, smoke_test = rights.get_scope(stack), ROLLOUT_SMOKE.read(spec.Labels)
    for name in filter(None, [smoke_test, *(d.name for d in parse_dependencies(spec))]):
        service = find_service(tx, spec, name)
        if service is not None:
            owner = get_owner(service)
        elif NAMESPACE_LABEL in spec.Labels:
            continue  # the stack may create this service later
        else:
            owner = rights.scopes.find_reserving_stack(name) or stack
        if scope is not None and rights.get_scope(owner) is not scope:
            raise PermissionDenied(
                f"the stack {stack} lacks the right 'use service' on {name}, which is outside its "
                "scope"
            )
        rights.require("use", "service", owner, name)
