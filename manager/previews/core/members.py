"""Find the objects of a preview, and those of them that other stacks use."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Any, TypeAlias, TypeVar

from manager.images.core.needed import list_source_ids, list_uses
from manager.state.core.query import Rows, View
from manager.state.core.table_types import Table
from manager.state.core.tables import CONFIGS, SECRETS
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.network import Network
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.mounts import list_mounts
from manager.state.queries.preview_volumes import expand_volume_names
from manager.state.queries.specs_in_use import specs_in_use
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec

State: TypeAlias = View | Transaction
_MemberT = TypeVar("_MemberT", Service, Network, Secret, Config)


def list_members(rows: Rows[_MemberT], stack: str) -> list[_MemberT]:
    """Return the objects that a stack has both labelled and owns. An external one has no label."""
    labelled = rows.by(label=f"{NAMESPACE_LABEL}={stack}")
    return [item for item in labelled if get_owner(item) == stack]


def list_secrets_and_configs(state: State, stack: str) -> list[tuple[Table[Any], Secret | Config]]:
    """Return all versions of a stack's secrets and configs, each with its table."""
    return [
        *((SECRETS, secret) for secret in list_members(state.secrets, stack)),
        *((CONFIGS, config) for config in list_members(state.configs, stack)),
    ]


def list_tasks(state: State, stack: str) -> list[Task]:
    """Return the tasks of a stack's services, including those of removed services."""
    services = list_members(state.services, stack)
    return [task for service in services for task in state.tasks.by(service=service.id)]


def iter_foreign_specs(state: State, stack: str) -> Iterator[ServiceSpec]:
    """Yield the specs outside a stack that may start tasks, also in a deploy's later steps."""
    own_ids = {service.id for service in list_members(state.services, stack)}
    for service in state.services:
        if service.id not in own_ids:
            yield from specs_in_use(state, service)
    for revision in state.stack_revisions:
        if revision.stack != stack and (revision.is_watched or not revision.state.is_final):
            for snapshot in (revision.snapshot, revision.baseline):
                yield from (saved.spec for saved in snapshot.services.values())


def find_shared_volumes(state: State, stack: str, names: Iterable[str]) -> set[str]:
    """Return those of a stack's volumes that another stack or service mounts, or has claimed."""
    mounted: set[str] = set()
    for spec in iter_foreign_specs(state, stack):
        mounted |= expand_volume_names(spec, list_mounts(spec.TaskTemplate))
    return {
        name
        for name in names
        if name in mounted or any(claim.owner != stack for claim in state.claims.by(source=name))
    }


def find_foreign_references(state: State, stack: str) -> set[tuple[str, str]]:
    """Return the kinds and names of the networks, secrets and configs in other stacks' specs."""
    references: set[tuple[str, str]] = set()
    for spec in iter_foreign_specs(state, stack):
        references |= {("network", network.Target) for network in spec.TaskTemplate.Networks}
        if container := spec.TaskTemplate.ContainerSpec:
            references |= {("secret", secret.SecretName) for secret in container.Secrets}
            references |= {("config", config.ConfigName) for config in container.Configs}
    return references


def list_unused_repositories(view: View, repositories: Collection[str]) -> list[str]:
    """Return those of a preview's repositories that no service and no rollback needs."""
    source_ids = list_source_ids(view) if repositories else []
    used = {use.grant.Repository for id_ in source_ids for use in list_uses(view, id_)}
    return sorted({*repositories} - used)
