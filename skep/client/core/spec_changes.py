"""List the fields that differ between two revisions of a service, without revealing values."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from skep.api.labels.tasks import select_task_labels
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ServiceSpec


def describe_changes(before: ServiceSpec, after: ServiceSpec) -> list[str]:
    """Return the changed parts of a service's tasks, such as `Image` and `secret db`."""
    old, new = _flatten_spec(before), _flatten_spec(after)
    return [name for name in {**old, **new} if old.get(name) != new.get(name)]


def _flatten_spec(spec: ServiceSpec) -> Mapping[str, object]:
    container = spec.TaskTemplate.ContainerSpec or ContainerSpec()
    return {
        **_to_dict(container, "Env", "Secrets", "Configs"),
        **{f"env {variable.partition('=')[0]}": variable for variable in container.Env},
        **{f"secret {secret.SecretName}": secret for secret in container.Secrets},
        **{f"config {config.ConfigName}": config for config in container.Configs},
        **_to_dict(spec.TaskTemplate, "ContainerSpec"),
        **{f"label {key}": value for key, value in select_task_labels(spec.Labels).items()},
        "EndpointSpec": spec.EndpointSpec,
    }


def _to_dict(struct: Struct, *omitted: str) -> dict[str, object]:
    return {name: getattr(struct, name) for name in struct.__struct_fields__ if name not in omitted}
