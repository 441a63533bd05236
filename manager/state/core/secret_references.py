"""Read and rewrite the references to secrets and configs in a task spec.

Rotating a secret or config creates a new *version*: an object with the same name and a new id.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import TYPE_CHECKING

from msgspec.structs import replace

from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.queries.secret_names import VERSION_OF_LABEL, get_kind_name
from skep.api.types.tasks import TaskSpec

if TYPE_CHECKING:  # the store's tables import this module
    from manager.state.core.query import View
    from manager.state.core.transaction import Transaction


def secret_and_config_ids(spec: TaskSpec) -> list[str]:
    """Return the ids of a spec's secrets and configs."""
    container = spec.ContainerSpec
    if container is None or not (container.Secrets or container.Configs):
        return []
    return [
        *(reference.SecretID for reference in container.Secrets),
        *(reference.ConfigID for reference in container.Configs),
    ]


def uses_any(spec: TaskSpec, ids: Set[str]) -> bool:
    """Return whether a spec refers to any of these secrets and configs."""
    return not ids.isdisjoint(secret_and_config_ids(spec))


def with_versions(spec: TaskSpec, new_ids: Mapping[str, str]) -> TaskSpec:
    """Return a spec that refers to other versions; `new_ids` maps old ids to new ids."""
    container = spec.ContainerSpec
    if container is None or new_ids.keys().isdisjoint(secret_and_config_ids(spec)):
        return spec
    secrets = [replace(r, SecretID=new_ids.get(r.SecretID, r.SecretID)) for r in container.Secrets]
    configs = [replace(r, ConfigID=new_ids.get(r.ConfigID, r.ConfigID)) for r in container.Configs]
    return replace(spec, ContainerSpec=replace(container, Secrets=secrets, Configs=configs))


def without_versions(spec: TaskSpec) -> TaskSpec:
    """Return a spec with the ids of its secrets and configs cleared, for comparisons."""
    return with_versions(spec, dict.fromkeys(secret_and_config_ids(spec), ""))


def find_newest_versions(view: View | Transaction, spec: TaskSpec) -> dict[str, Secret | Config]:
    """Map the id of each outdated secret or config in a spec to its newest version."""
    newest: dict[str, Secret | Config] = {}
    for content_id in secret_and_config_ids(spec):
        for table in (view.secrets, view.configs):
            referenced = table.get(content_id)
            name = "" if referenced is None else referenced.spec.Labels.get(VERSION_OF_LABEL, "")
            latest = table.find(name=name) if name else None
            if latest is not None and latest.id != content_id:
                newest[content_id] = latest
    return newest


def describe_older_versions(view: View | Transaction, spec: TaskSpec) -> list[str]:
    """Return a warning for each older version of a secret or config that a spec uses."""
    return [
        f"the service uses an older version of {get_kind_name(new)} {new.spec.Name}"
        for new in find_newest_versions(view, spec).values()
    ]
