"""The kinds of services that the test creates, and the changes that it makes to them."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from manager.secrets.kinds import CONFIG, SECRET
from manager.state.core.query import View
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from skep.api.labels.table.secrets import SECRET_VARIABLE
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.configs import ConfigReference
from skep.api.types.containers import Mount
from skep.api.types.secrets import FileTarget, SecretReference
from skep.api.types.services import ServiceSpec, UpdateConfig
from skep.api.types.tasks import TaskSpec
from tests.unit.manager.orchestrator.core.world import GLOBAL, GLOBAL_JOB, job, replicas, spec

CONTENTS = {"password": SECRET, "token": SECRET, "settings": CONFIG}
NETWORKS = ("front", "back")
REFERENCES = (*CONTENTS, *NETWORKS)
BUDGET = "skep.max-unavailable"
CHANGE_MODE = "skep.secrets.change-mode"
PORT, HOST = "skep.http.port", "skep.http.host"


def with_container(service: ServiceSpec, **changes: Any) -> ServiceSpec:
    """Return a spec with changed fields of its container."""
    template = service.TaskTemplate
    container = replace(template.ContainerSpec, **changes)
    return replace(service, TaskTemplate=replace(template, ContainerSpec=container))


def _rollout(**labels: str) -> ServiceSpec:
    prefixed = {f"skep.rollout.{key.replace('_', '-')}": value for key, value in labels.items()}
    common = {"skep.rollout.bake": "10s", "skep.rollout.notify": "http://receiver"}
    return replace(spec(replicas(2)), Labels=common | prefixed)


KINDS = {
    "canary": _rollout(strategy="canary", steps="25:pause,50:5s,100"),
    "blue-green": _rollout(strategy="blue-green", steps="0:pause,100", on_fail="pause"),
    "plain": spec(replicas(2)),
    "auto-rollback": spec(
        replicas(2),
        update=UpdateConfig(Parallelism=1, FailureAction="rollback", Order="start-first"),
    ),
    "stateful": with_container(
        replace(spec(replicas(2)), Labels={"skep.stateful": "true"}),
        Mounts=[Mount(Type="volume", Source="data-{{.Task.Slot}}", Target="/data")],
    ),
    "budget": replace(spec(replicas(3), update=UpdateConfig(Parallelism=2)), Labels={BUDGET: "1"}),
    "job": spec(job(1, 2)),
    "global": spec(GLOBAL),
    "global-canary": replace(_rollout(strategy="canary", steps="25:pause,50:5s,100"), Mode=GLOBAL),
    "global-blue-green": replace(
        _rollout(strategy="blue-green", steps="0:pause,100", on_fail="pause"),
        Mode=GLOBAL,
        UpdateConfig=UpdateConfig(Parallelism=1, Order="start-first"),
    ),
    "global-job": spec(GLOBAL_JOB),
}
KINDS |= {
    f"reload-{kind}": replace(KINDS[kind], Labels={**KINDS[kind].Labels, CHANGE_MODE: "signal"})
    for kind in ("canary", "auto-rollback", "global-canary")
}


def with_release(service: ServiceSpec, image: str) -> ServiceSpec:
    """Return a spec with an image, and with its settings in a variable named for that image."""
    labels = {
        key: text
        for key, text in service.Labels.items()
        if not key.startswith(SECRET_VARIABLE.prefix)
    }
    if "settings" in content_ids(service.TaskTemplate):
        labels[SECRET_VARIABLE.prefix + to_variable_name(image)] = "settings"
    return with_container(replace(service, Labels=labels), Image=image)


def to_variable_name(image: str) -> str:
    return image.partition("@")[0].replace(":", "_")


def with_route(service: ServiceSpec, host: str | None) -> ServiceSpec:
    """Return a spec with an HTTP port and this host name; "" for no name, None for no port."""
    labels = {key: text for key, text in service.Labels.items() if key not in (PORT, HOST)}
    if host is not None:
        labels |= {PORT: "80", HOST: host} if host else {PORT: "80"}
    return replace(service, Labels=labels)


def toggle_reference(view: View, service: ServiceSpec, name: str) -> ServiceSpec:
    """Return a spec without a secret, config or network that it has; else with it, if it exists."""
    template = service.TaskTemplate
    if name in NETWORKS:
        network = view.networks.find(name=name)
        if network is None:
            return service
        remaining = [old for old in template.Networks if old.Target != network.id]
        added = (
            [NetworkAttachmentConfig(Target=network.id)] if remaining == template.Networks else []
        )
        return replace(service, TaskTemplate=replace(template, Networks=[*remaining, *added]))
    container = template.ContainerSpec
    secrets = [old for old in container.Secrets if old.SecretName != name]
    configs = [old for old in container.Configs if old.ConfigName != name]
    newest = view.rows(CONTENTS[name].table).find(name=name)
    if newest is not None and name not in content_ids(template):
        file = FileTarget(Name=name)
        if CONTENTS[name] is SECRET:
            secrets.append(SecretReference(SecretID=newest.id, SecretName=name, File=file))
        else:
            configs.append(ConfigReference(ConfigID=newest.id, ConfigName=name, File=file))
    return with_container(service, Secrets=secrets, Configs=configs)


def content_ids(template: TaskSpec) -> dict[str, str]:
    """Return the ids of a template's secrets and configs by name."""
    container = template.ContainerSpec
    return {
        **{reference.SecretName: reference.SecretID for reference in container.Secrets},
        **{reference.ConfigName: reference.ConfigID for reference in container.Configs},
    }


def content_versions(view: View, template: TaskSpec) -> dict[str, Secret | Config]:
    """Return the versions of a template's secrets and configs by name."""
    return {
        name: view.rows(CONTENTS.get(name, SECRET).table).require(content_id)
        for name, content_id in content_ids(template).items()
    }


def content_values(view: View, template: TaskSpec) -> dict[str, int]:
    """Return the values of a template's secrets and configs; a rotation makes a value larger.

    A generated secret is represented by the number of its version.
    """
    return {
        name: version.records[-1].number
        if getattr(version.spec, "Driver", None)
        else int(version.spec.Data)
        for name, version in content_versions(view, template).items()
    }
