"""Validate a service spec: its name, task template, mode, update config, endpoint and plugin."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from manager.services.core.ignored import list_ignored_service_fields
from manager.services.core.labels import check_service_labels
from manager.services.core.tasks import check_task_spec
from manager.state.core.names import check_dns_name, quoted
from manager.state.core.service_spec import REPLICA_LIMIT
from manager.state.core.storable import check_storable
from manager.state.objects.node import Node
from manager.state.queries.mounts import list_mounts
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.container_templates import SAMPLE_CONTEXT
from skep.api.data_root import DOCKER_PATHS_PLUGIN, data_root_hint, is_redirectable
from skep.api.errors import InvalidArgument
from skep.api.references import InvalidReference, Reference, parse_normalized
from skep.api.templates.limits import Budget
from skep.api.types.cluster_networks import EndpointSpec, PortConfig, PublishMode, ResolutionMode
from skep.api.types.nodes import PluginDescription
from skep.api.types.services import (
    FailureAction,
    ServiceMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)

PROTOCOLS = frozenset(("tcp", "udp", "sctp"))
MAX_PORT = 65535


def check_service_spec(
    spec: ServiceSpec,
    stored: Sequence[ServiceSpec] = (),
    nodes: Iterable[Node] = (),
    *,
    level: CompatibilityLevel = NEWEST_LEVEL,
) -> list[str]:
    """Reject a service that could never run; return warnings.

    stored: the service's stored specs, which an older release may have validated less strictly.
    Errors:  InvalidArgument, Unimplemented.
    """
    check_dns_name(spec.Name)
    check_storable(spec)  # limit the size before any field is parsed
    context = replace(SAMPLE_CONTEXT, service_name=spec.Name, service_labels=spec.Labels)
    is_stored = any(_get_templated_fields(old) == _get_templated_fields(spec) for old in stored)
    check_task_spec(spec.TaskTemplate, context, Budget(is_stored=is_stored))
    _check_mode(spec.Mode)
    check_plugin_service(spec)
    if spec.Mode.ReplicatedJob is not None or spec.Mode.GlobalJob is not None:
        if spec.UpdateConfig is not None:
            raise InvalidSpec("Jobs may not have an update config")
    else:
        _check_update(spec.UpdateConfig)
    _check_update(spec.RollbackConfig)
    _check_endpoint_spec(spec.EndpointSpec)
    return [
        *check_service_labels(spec, stored, level),
        *_list_mount_warnings(spec, nodes),
        *list_ignored_service_fields(spec),
    ]


def check_plugin_service(spec: ServiceSpec) -> None:
    """Validate a service's PluginSpec, if it has one. Errors: InvalidArgument."""
    template, plugin = spec.TaskTemplate, spec.TaskTemplate.PluginSpec
    if plugin is None:
        return
    if spec.Mode.Global is None:
        raise InvalidArgument("plugins must use global mode")
    _parse_reference("Remote", plugin.remote)
    if plugin.name and _parse_reference("Name", plugin.name).digest:
        raise InvalidSpec("PluginSpec: Name cannot have a digest")
    if any(entry.find("=") < 1 or "\0" in entry for entry in plugin.env):
        raise InvalidSpec("PluginSpec: each entry of Env must have the form NAME=value")
    limits = template.Resources.Limits if template.Resources else None
    container_settings = {
        "networks": template.Networks or spec.Networks,
        "published ports": spec.EndpointSpec and spec.EndpointSpec.Ports,
        "a log driver": template.LogDriver and template.LogDriver.Name,
        "resource limits": limits and (limits.NanoCPUs or limits.MemoryBytes or limits.Pids),
        **{f"the label {key}": key.startswith("skep.") for key in spec.Labels},
    }
    for setting, is_set in container_settings.items():
        if is_set:
            raise InvalidSpec(f"PluginSpec: a plugin service cannot have {setting}")


def _list_mount_warnings(spec: ServiceSpec, nodes: Iterable[Node]) -> list[str]:
    """Warn about bind mounts of Docker's data root, unless all nodes redirect them to Skep's.

    The warning assumes that Skep's data root is at its default path.
    """
    mounts = list_mounts(spec.TaskTemplate)
    sources = [mount.Source or "" for mount in mounts if mount.Type == "bind"]
    if any(map(is_redirectable, sources)) and _all_nodes_redirect_docker_paths(nodes):
        sources = [source for source in sources if not is_redirectable(source)]
    return [hint for hint in map(data_root_hint, sources) if hint]


def _all_nodes_redirect_docker_paths(nodes: Iterable[Node]) -> bool:
    plugin = PluginDescription(*DOCKER_PATHS_PLUGIN)
    # Standalone managers have no engine, and so no plugins.
    engines = [plugins for node in nodes if (plugins := node.description.Engine.Plugins)]
    return bool(engines) and all(plugin in plugins for plugins in engines)


def _get_templated_fields(spec: ServiceSpec) -> object:
    container = spec.TaskTemplate.ContainerSpec
    return container and (container.Hostname, container.Env, container.Mounts)


def _check_mode(mode: ServiceMode) -> None:
    modes = (mode.Replicated, mode.Global, mode.ReplicatedJob, mode.GlobalJob)
    if sum(map(bool, modes)) > 1:
        raise InvalidArgument("must specify only one service mode")
    if mode.Replicated is not None:
        _check_count("replicas", mode.Replicated.Replicas)
    if mode.ReplicatedJob is not None:
        _check_count("concurrent tasks", mode.ReplicatedJob.MaxConcurrent)
        _check_count("completions", mode.ReplicatedJob.TotalCompletions)


def _check_count(noun: str, count: int | None) -> None:
    if count is not None and count > REPLICA_LIMIT:
        raise InvalidSpec(f"Number of {noun} must be at most {REPLICA_LIMIT}, not {count}")


def _check_update(config: UpdateConfig | None) -> None:
    if config is None:
        return
    if config.FailureAction and config.FailureAction not in set(FailureAction):
        raise InvalidArgument(f"unrecognized update failure action {config.FailureAction}")
    if config.Order and config.Order not in set(UpdateOrder):
        raise InvalidArgument(f"unrecognized update order {config.Order}")
    if config.Delay < 0:
        raise InvalidSpec("TaskSpec: update-delay cannot be negative")
    if config.Monitor < 0:
        raise InvalidSpec("TaskSpec: update-monitor cannot be negative")
    if not 0 <= config.MaxFailureRatio <= 1:
        raise InvalidSpec("TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1")


def _check_endpoint_spec(spec: EndpointSpec | None) -> None:
    """Reject ports that cannot be published together. Errors: InvalidArgument."""
    if spec is None:
        return
    if spec.Mode and spec.Mode not in set(ResolutionMode):
        raise InvalidArgument(f"invalid resolution mode: {quoted(spec.Mode)}")
    published = set()
    for port in spec.Ports:
        _check_port(port)
        if spec.Mode == ResolutionMode.DNSRR and port.PublishMode in ("", PublishMode.INGRESS):
            raise InvalidSpec(
                "EndpointSpec: port published with ingress mode can't be used with dnsrr mode"
            )
        key = (port.PublishedPort, port.Protocol or "tcp")
        if port.PublishedPort and key in published:
            raise InvalidSpec("EndpointSpec: duplicate published ports provided")
        published.add(key)


def _check_port(port: PortConfig) -> None:
    if port.Protocol and port.Protocol not in PROTOCOLS:
        raise InvalidSpec(f"EndpointSpec: invalid port protocol: {quoted(port.Protocol)}")
    if port.PublishMode and port.PublishMode not in set(PublishMode):
        raise InvalidSpec(f"EndpointSpec: invalid publish mode: {quoted(port.PublishMode)}")
    if not 0 < port.TargetPort <= MAX_PORT:
        raise InvalidSpec(f"EndpointSpec: invalid target port {port.TargetPort}")
    if port.PublishedPort > MAX_PORT:
        raise InvalidSpec(f"EndpointSpec: invalid published port {port.PublishedPort}")


def _parse_reference(field: str, text: str) -> Reference:
    try:
        return parse_normalized(text)
    except InvalidReference as error:
        raise InvalidSpec(f"PluginSpec: {field} is not a valid reference: {error}") from error
