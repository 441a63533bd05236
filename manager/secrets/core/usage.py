"""Find the tasks, services and labels that use the versions of a secret or config.

The store's `content` index looks up objects by the secret or config id that they reference.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TypeAlias

from msgspec.structs import replace

from manager.gateway.core.ca_labels import CA_LABELS, get_swarm_labels
from manager.gateway.core.certificate_secrets import load_secret_certificate
from manager.gateway.core.maintenance import list_page_configs
from manager.orchestrator.core.dirty import is_canary_task
from manager.orchestrator.core.reload_progress import list_notified_ids
from manager.secrets.core.label_references import SWARM_REFERRER, iter_label_uses
from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids, replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.rollouts import active_rollout, stable_service
from manager.state.queries.secret_versions import T, get_original_name, is_older_version
from skep.api.labels.certificate import get_certificate_settings
from skep.api.labels.table.http import HTTP_CERTIFICATE
from skep.api.labels.table.http_options import MAINTENANCE_PAGE
from skep.api.labels.tasks import with_task_labels
from skep.api.types.deploys.contents import VersionUse
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState

LabelUses: TypeAlias = Mapping[str, Sequence[tuple[str, str]]]
"""Maps a version id to (consumer name, usage) pairs; a usage is, for example, `certificate`."""


def is_active(task: Task) -> bool:
    """Return whether a task is running, stopping, or about to start."""
    state = task.status.State
    is_wanted = task.desired_state <= TaskState.COMPLETE
    return state <= TaskState.RUNNING and (is_wanted or state > TaskState.ASSIGNED)


def list_services_using(view: View | Transaction, ids: Collection[str]) -> list[Service]:
    """Return the services whose specs or revisions refer to any of these versions."""
    service_ids = {service.id for id_ in ids for service in view.services.by(content=id_)}
    service_ids |= {rev.service_id for id_ in ids for rev in view.revisions.by(content=id_)}
    services = filter(None, map(view.services.get, sorted(service_ids)))
    return [service for service in services if not service.is_removed]


def collect_label_uses(view: View | Transaction) -> LabelUses:
    """Return the references from labels, which refer to a secret by name instead of by id."""
    uses: dict[str, list[tuple[str, str]]] = {}
    for id_, referrer, use in _iter_label_uses(view):
        uses.setdefault(id_, []).append((referrer, use))
    return uses


def iter_certificate_uses(view: View | Transaction) -> Iterator[tuple[str, str]]:
    """Yield (secret id, service name) for each secret that the gateway serves as a certificate."""
    for service in view.services.by(label=HTTP_CERTIFICATE.name):
        settings = get_certificate_settings(service.spec.Labels)
        if settings is not None and not settings.is_acme and not service.is_removed:
            for id_ in load_secret_certificate(view, service.spec, settings).secret_ids:
                yield id_, service.spec.Name


def list_uses(view: View, versions: Sequence[T], label_uses: LabelUses) -> list[VersionUse]:
    """Return the uses of a secret's or config's `versions` (see `list_versions`), newest first."""
    base_uses: dict[str, VersionUse] = {
        version.id: VersionUse(
            Name=get_original_name(version),
            Version=version.records[-1].number,
            ID=version.id,
            IsCurrent=not is_older_version(version),
            Service="",
            Use="",
        )
        for version in versions
    }
    uses = [*_iter_task_uses(view, base_uses)]
    task_use_keys = {(use.ID, use.Service, use.Use) for use in uses}
    uses += [
        replace(base_uses[id_], Service=service.spec.Name, Use=role)
        for service in list_services_using(view, base_uses)
        for role, spec in get_specs_by_role(view, service).items()
        for id_ in base_uses.keys() & list_secret_and_config_ids(spec.TaskTemplate)
        if (id_, service.spec.Name, role) not in task_use_keys
    ]
    uses += [
        replace(base, Service=referrer, Use=use)
        for id_, base in base_uses.items()
        for referrer, use in label_uses.get(id_, ())
    ]
    return sorted(uses, key=lambda use: (-use.Version, use.Service, use.Use))


def list_consumers(view: View, version_id: str, label_uses: LabelUses) -> set[str]:
    """Return the names of a version's consumers, as `list_uses` does, but without a task scan."""
    names = {referrer for referrer, _ in label_uses.get(version_id, ())}
    task_ids = set(view.tasks.list_ids(content=version_id))
    for service in list_services_using(view, [version_id]):
        specs = get_specs_by_role(view, service).values()
        if any(version_id in list_secret_and_config_ids(spec.TaskTemplate) for spec in specs):
            names.add(service.spec.Name)
    while task_ids:
        task = view.tasks.require(task_ids.pop())
        if is_active(task) and version_id in list_notified_ids(task):
            names.add(task.service_name)
            task_ids.difference_update(view.tasks.list_ids(service=task.service_id))
    return names


def _iter_task_uses(view: View, base_uses: Mapping[str, VersionUse]) -> Iterator[VersionUse]:
    tasks = {task.id: task for id_ in base_uses for task in view.tasks.by(content=id_)}
    specs_by_service: dict[str, dict[str, ServiceSpec]] = {}
    for task in sorted(filter(is_active, tasks.values()), key=lambda task: task.slot):
        service, node = view.services.get(task.service_id), view.nodes.get(task.node_id)
        role = "service"
        if service is not None:
            if service.id not in specs_by_service:
                specs_by_service[service.id] = get_specs_by_role(view, service)
            if stable := specs_by_service[service.id].get("stable"):
                role = "canary" if is_canary_task(service, stable, task, node) else "stable"
        is_stopping = task.desired_state > TaskState.COMPLETE
        for id_ in base_uses.keys() & list_notified_ids(task):
            yield replace(
                base_uses[id_],
                Service=task.service_name,
                Use=role,
                Task=task.name,
                Node="" if node is None else node.description.Hostname,
                State="stopping" if is_stopping else task.status.State.value,
            )


def get_specs_by_role(view: View | Transaction, service: Service) -> dict[str, ServiceSpec]:
    """Return a service's active specs, keyed by role.

    The roles are "canary" and "stable" during a rollout. Otherwise the only role is "service".
    """
    rollout = active_rollout(view, service.id)
    if rollout is None:
        return {"service": service.spec}
    return {"canary": service.spec, "stable": stable_service(view, service, rollout).spec}


def list_running_specs(view: View | Transaction, service: Service) -> list[ServiceSpec]:
    """Return the specs of the tasks that are meant to keep running, with the versions they got."""
    tasks = {
        (task.spec_version, *list_notified_ids(task)): task
        for task in view.tasks.by(service=service.id)
        if task.desired_state <= TaskState.RUNNING and is_active(task)
    }
    specs = []
    for task in tasks.values():
        ids = zip(list_secret_and_config_ids(task.spec), list_notified_ids(task), strict=False)
        labels = with_task_labels(service.spec.Labels, task.service_labels)
        template = replace_version_ids(task.spec, dict(ids))
        specs.append(replace(service.spec, TaskTemplate=template, Labels=labels))
    return specs


def _iter_label_uses(view: View | Transaction) -> Iterator[tuple[str, str, str]]:
    for secret, referrer, label, _ in iter_label_uses(view):
        yield secret.id, referrer, f"label {label}"
    for id_, service_name in iter_certificate_uses(view):
        yield id_, service_name, "certificate"
    for service, config in list_page_configs(view):
        yield config.id, service.spec.Name, f"label {MAINTENANCE_PAGE}"
    for volume in view.volumes:
        for reference in volume.spec.Secrets:
            if named := view.secrets.find(name=reference.Secret):
                yield named.id, f"(the volume {volume.name})", f"plugin key {reference.Key}"
    for label_def in CA_LABELS:
        name = label_def.read(get_swarm_labels(view))
        if ca := view.secrets.find(name=name) or view.configs.find(name=name):
            yield ca.id, SWARM_REFERRER, f"label {label_def}"
