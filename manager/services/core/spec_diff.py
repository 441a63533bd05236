"""Diff two service specs or two revisions field by field, with defaults filled in."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from manager.state.core.secret_references import clear_version_ids
from manager.state.core.service_spec import with_defaults
from skep.api.errors import NotFound
from skep.api.field_changes import diff_values
from skep.api.labels.tasks import has_same_task_labels
from skep.api.types.deploys.revisions import RevisionDiff
from skep.api.types.deploys.stacks import FieldChange, StackChange
from skep.api.types.services import ServiceSpec

SpecsByName = Mapping[str, ServiceSpec]


def diff_specs(old: ServiceSpec, new: ServiceSpec) -> list[FieldChange]:
    """Return the fields in which two specs differ once defaults are filled in."""
    return [] if old == new else diff_values(with_defaults(old), with_defaults(new))


def keep_equivalent_template(old: ServiceSpec, new: ServiceSpec) -> ServiceSpec:
    """Return `new`, keeping the task template and endpoint of `old` if they are equivalent.

    The orchestrator compares these fields exactly, so any difference would replace the tasks.
    """
    kept = replace(new, TaskTemplate=old.TaskTemplate, EndpointSpec=old.EndpointSpec)
    return new if diff_specs(_sort_unordered(kept), _sort_unordered(new)) else kept


def _sort_unordered(spec: ServiceSpec) -> ServiceSpec:
    """Sort the unordered lists, whose order varies between runs and versions of `docker`."""
    template, endpoint = spec.TaskTemplate, spec.EndpointSpec
    if container := template.ContainerSpec:
        secrets, configs = sorted(container.Secrets, key=repr), sorted(container.Configs, key=repr)
        mounts = sorted(container.Mounts, key=lambda mount: mount.Target)
        container = replace(container, Secrets=secrets, Configs=configs, Mounts=mounts)
    return replace(
        spec,
        TaskTemplate=replace(template, ContainerSpec=container),
        EndpointSpec=endpoint and replace(endpoint, Ports=sorted(endpoint.Ports, key=repr)),
    )


def is_same_release(first: ServiceSpec, second: ServiceSpec) -> bool:
    """Return whether two specs run the same tasks, ignoring secret rotations and ForceUpdate."""

    def select(spec: ServiceSpec) -> object:
        return replace(clear_version_ids(spec.TaskTemplate), ForceUpdate=0), spec.EndpointSpec

    return select(first) == select(second) and has_same_task_labels(first.Labels, second.Labels)


def diff_revisions(
    subject: str, revisions: Mapping[int, SpecsByName], old: int, new: int
) -> RevisionDiff:
    """Compare revision `new` (0 for the newest) with `old` (0 for its predecessor).

    Errors:  NotFound.
    """
    new = new or max(revisions, default=0)
    old = old or max((number for number in revisions if number < new), default=0)
    for number in (new, old):
        if number and number not in revisions:
            kept = ", ".join(map(str, sorted(revisions))) or "none"
            raise NotFound(f"{subject} has no spec of revision {number}; it keeps {kept}")
    changes = _list_changes(revisions[old], revisions[new]) if old else []
    return RevisionDiff(From=old, To=new, Changes=changes)


def _list_changes(old: SpecsByName, new: SpecsByName) -> list[StackChange]:
    changes = []
    for name in sorted({*old, *new}):
        if name not in old or name not in new:
            action = "create" if name in new else "remove"
            changes.append(StackChange(Kind="service", Name=name, Action=action))
        elif fields := diff_specs(old[name], new[name]):
            changes.append(StackChange(Kind="service", Name=name, Action="update", Fields=fields))
    return changes
