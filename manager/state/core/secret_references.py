"""Read and rewrite the references to secrets and configs in a task spec.

Rotating a secret or config creates a new *version*: an object with the same name and a new id.
"""

from __future__ import annotations

from collections.abc import Mapping, Set

from msgspec.structs import replace

from skep.api.types.tasks import TaskSpec


def list_secret_and_config_ids(spec: TaskSpec) -> list[str]:
    """Return the ids of a spec's secrets and configs."""
    container = spec.ContainerSpec
    if container is None or not (container.Secrets or container.Configs):
        return []
    return [
        *(reference.SecretID for reference in container.Secrets),
        *(reference.ConfigID for reference in container.Configs),
    ]


def references_any(spec: TaskSpec, ids: Set[str]) -> bool:
    """Return whether a spec refers to any of these secrets and configs."""
    return not ids.isdisjoint(list_secret_and_config_ids(spec))


def replace_version_ids(spec: TaskSpec, new_ids: Mapping[str, str]) -> TaskSpec:
    """Return a spec with its secret and config ids replaced; `new_ids` maps old ids to new ids."""
    container = spec.ContainerSpec
    if container is None or new_ids.keys().isdisjoint(list_secret_and_config_ids(spec)):
        return spec
    secrets = [replace(r, SecretID=new_ids.get(r.SecretID, r.SecretID)) for r in container.Secrets]
    configs = [replace(r, ConfigID=new_ids.get(r.ConfigID, r.ConfigID)) for r in container.Configs]
    return replace(spec, ContainerSpec=replace(container, Secrets=secrets, Configs=configs))


def clear_version_ids(spec: TaskSpec) -> TaskSpec:
    """Return a spec with the ids of its secrets and configs cleared, for comparisons."""
    return replace_version_ids(spec, dict.fromkeys(list_secret_and_config_ids(spec), ""))
