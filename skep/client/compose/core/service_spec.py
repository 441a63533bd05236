"""Convert a service from the merged compose files to the spec that `docker stack deploy` sends."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from msgspec import UNSET
from msgspec.structs import replace

from skep.api.first_starts import START_PERIOD_NS
from skep.api.labels.table.autoscale import AUTOSCALING
from skep.api.labels.table.http import HTTP
from skep.api.labels.table.networks import DNS_EARLY, PUBLISH_ADDRESS
from skep.api.labels.table.rollouts import ROLLOUTS
from skep.api.labels.table.services import CLEANS_DATA, DEPENDS_ON, MAY_EXIT
from skep.api.types.cluster_networks import EndpointSpec, NetworkAttachmentConfig
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import HealthConfig
from skep.api.types.deploys.stacks import IMAGE_LABEL
from skep.api.types.nodes import Platform
from skep.api.types.objects import Driver
from skep.api.types.resources import (
    DiscreteGenericResource,
    GenericResource,
    Limit,
    ResourceObject,
    ResourceRequirements,
)
from skep.api.types.services import (
    GlobalJob,
    GlobalService,
    ReplicatedJob,
    ReplicatedService,
    ServiceMode,
    ServiceSpec,
    UpdateConfig,
)
from skep.api.types.tasks import Placement, PlacementPreference, RestartPolicy, SpreadOver, TaskSpec
from skep.client.compose.core import dependencies
from skep.client.compose.core.container_spec import convert_container
from skep.client.compose.core.host_access import convert_host_access
from skep.client.compose.core.namespace import DEFAULT_NETWORK, PREDEFINED_NETWORKS, Namespace
from skep.client.compose.core.ports import convert_ports, list_publish_addresses
from skep.client.compose.core.report import Report
from skep.client.compose.core.values import Section
from skep.process.times import SECOND_NS

_START_INTERVAL_NS: Final = 5 * SECOND_NS  # the engine's default
_SERVER_LABELS: Final = (AUTOSCALING.prefix, HTTP.prefix, ROLLOUTS.prefix)

_TEMPLATE_FIELD: Final = re.compile(
    r"(?<![\w.)])\$?\.(?:Service\.(?:ID|Name|Labels)|Node\.(?:ID|Hostname|Platform)"
    r"|Task\.(?:ID|Name|Slot))\b"
)
# Matches escaped braces, `{{"{{"}}`, or a template action that contains no braces.
_TEMPLATE_ACTION: Final = re.compile(
    r"""(?P<escape>\{\{ ?(?=["`][^"`]*?[{}]{2})(?:"[^"\\\n]*"|`[^`]*`) ?\}\})|\{\{[^{}]*\}\}"""
)
_OPENING_BRACES: Final = re.compile(r"\{\{+|\{\Z")


def convert_service(
    name: str,
    service: Section,
    namespace: Namespace,
    *,
    contents: Mapping[str, bytes],
    conditions: Mapping[str, str],
    must_complete: bool,
    aliases: Mapping[str, list[str]],
) -> ServiceSpec:
    """Return the spec of a service.

    conditions:     the `depends_on` condition for each of the service's dependencies.
    must_complete:  whether another service waits for this service to complete.
    aliases:        the service's additional DNS names, by network.
    """
    report = namespace.report
    deploy, logging = service.get("deploy", {}), service.get("logging")
    spec = ServiceSpec(
        Name=namespace.qualify_service(name),
        Labels=_convert_labels(service, namespace, conditions),
        TaskTemplate=TaskSpec(
            ContainerSpec=convert_container(service, namespace, contents),
            Resources=_convert_resources(service, report),
            RestartPolicy=_convert_restart(service, report),
            Placement=_convert_placement(service),
            Networks=_convert_networks(name, service, namespace, aliases),
            LogDriver=None
            if logging is None
            else Driver(logging.get("driver", ""), dict(logging.get("options", {}))),
        ),
        Mode=_convert_mode(service, must_complete, report),
        UpdateConfig=_convert_update(deploy.get("update_config")),
        RollbackConfig=_convert_update(deploy.get("rollback_config")),
        EndpointSpec=EndpointSpec(
            Mode=deploy.get("endpoint_mode", ""), Ports=convert_ports(service.get("ports", ()))
        ),
    )
    return _with_compose_behavior(spec, service) if report.has_new_defaults else spec


def _with_compose_behavior(spec: ServiceSpec, service: Section) -> ServiceSpec:
    """Adjust a spec so that the service behaves in a swarm as it would under Compose."""
    assert spec.TaskTemplate.ContainerSpec is not None
    container = _escape_container_templates(spec.TaskTemplate.ContainerSpec)
    if "start_period" not in service.get("healthcheck", ()):
        container = replace(container, Healthcheck=_add_start_period(container.Healthcheck))
    template = replace(spec.TaskTemplate, ContainerSpec=container)
    labels = {DNS_EARLY.name: "auto", **spec.Labels}
    return _allow_clean_exit(replace(spec, Labels=labels, TaskTemplate=template))


def _convert_labels(
    service: Section, namespace: Namespace, conditions: Mapping[str, str]
) -> dict[str, str]:
    labels = namespace.add_label(service.get("deploy", {}).get("labels", {}))
    labels[IMAGE_LABEL] = service.get("image", "")
    prefix = namespace.qualify("")
    conditions = {
        namespace.qualify_service(k).removeprefix(prefix): v for k, v in conditions.items()
    }
    additions = {
        DEPENDS_ON.name: dependencies.list_label_entries(
            conditions, labels.get(DEPENDS_ON.name, "")
        ),
        PUBLISH_ADDRESS.name: list_publish_addresses(service.get("ports", ())),
        **convert_host_access(service, namespace.report),
    }
    for label, entries in additions.items():
        if entries:
            labels[label] = ",".join(filter(None, [labels.get(label), *entries]))
    return labels


def _get_key_or_deploy_value(service: Section, key: str, path: str, report: Report) -> Any:
    """Return a setting that can be given either as a Compose key or under `deploy`."""
    value: Any = service.get("deploy", {})
    for part in path.split("."):
        value = None if value is None else value.get(part)
    if value is not None and service.get(key, value) != value:
        report.reject(service.locate(key), f"differs from deploy.{path}: remove one of them")
    return service.get(key, value)


def _convert_mode(service: Section, must_complete: bool, report: Report) -> ServiceMode:
    deploy = service.get("deploy", {})
    is_job = must_complete or CLEANS_DATA.read(deploy.get("labels", {}))
    mode = deploy.get("mode") or ("replicated-job" if is_job else "replicated")
    replicas = _get_key_or_deploy_value(service, "scale", "replicas", report)
    if must_complete and not mode.endswith("-job"):
        text = "must be a job, because another service waits for it to complete"
        report.reject(deploy.locate("mode"), text)
    if mode == "replicated":
        return ServiceMode(Replicated=ReplicatedService(replicas))
    if mode == "replicated-job":
        job = ReplicatedJob(MaxConcurrent=replicas, TotalCompletions=replicas)
        return ServiceMode(ReplicatedJob=job)
    if replicas is not None:
        report.reject(deploy.locate("mode"), f"the mode {mode} has no number of replicas")
    if mode == "global":
        return ServiceMode(Global=GlobalService())
    return ServiceMode(GlobalJob=GlobalJob())


def _convert_resources(service: Section, report: Report) -> ResourceRequirements:
    resources = service.get("deploy", {}).get("resources", {})

    def get_amount(key: str, path: str) -> int:
        return _get_key_or_deploy_value(service, key, f"resources.{path}", report) or 0

    limits = Limit(
        NanoCPUs=get_amount("cpus", "limits.cpus"),
        MemoryBytes=get_amount("mem_limit", "limits.memory"),
        Pids=max(get_amount("pids_limit", "limits.pids"), 0),
    )
    reserved = resources.get("reservations", {})
    generic = [item["discrete_resource_spec"] for item in reserved.get("generic_resources", ())]
    memory = get_amount("mem_reservation", "reservations.memory")
    reservations = ResourceObject(
        NanoCPUs=reserved.get("cpus", 0),
        MemoryBytes=memory,
        GenericResources=[
            GenericResource(
                DiscreteResourceSpec=DiscreteGenericResource(
                    item.get("kind", ""), item.get("value", 0)
                )
            )
            for item in generic
        ],
    )
    return ResourceRequirements(
        Limits=limits if "limits" in resources or limits != Limit() else None,
        Reservations=reservations if "reservations" in resources or memory else None,
        SwapBytes=_convert_swap(service, limits.MemoryBytes, report),
        MemorySwappiness=service.get("mem_swappiness"),
    )


def _convert_swap(service: Section, memory_bytes: int, report: Report) -> int | None:
    """Convert `memswap_limit`, which is the sum of memory and swap, to a swap limit."""
    total_bytes: int = service.get("memswap_limit", 0)
    if total_bytes and (not memory_bytes or 0 < total_bytes < memory_bytes):
        report.reject(service.locate("memswap_limit"), "needs a mem_limit that is not larger")
    return total_bytes - memory_bytes if total_bytes > 0 else total_bytes or None


def _convert_restart(service: Section, report: Report) -> RestartPolicy | None:
    policy = service.get("deploy", {}).get("restart_policy")
    name, _, attempts = service.get("restart", "").partition(":")
    if policy is not None:
        if name and not report.has_new_defaults:
            report.warn(service.locate("restart"), "ignored: deploy.restart_policy replaces it")
        return RestartPolicy(
            Condition=policy.get("condition", ""),
            Delay=policy.get("delay"),
            MaxAttempts=policy.get("max_attempts"),
            Window=policy.get("window"),
        )
    if name == "on-failure":
        return RestartPolicy(Condition=name, MaxAttempts=int(attempts or 0))
    if name == "no" and not (report.is_compose or report.has_new_defaults):
        report.warn_of_dialect(service.locate("restart"), "ignored, so tasks restart")
        return None
    return RestartPolicy(Condition="none" if name == "no" else "any") if name else None


def _convert_placement(service: Section) -> Placement:
    placement = service.get("deploy", {}).get("placement", {})
    os_name, _, rest = service.get("platform", "").partition("/")
    return Placement(
        Constraints=placement.get("constraints", []),
        Preferences=[
            PlacementPreference(SpreadOver(preference.get("spread", "")))
            for preference in placement.get("preferences", ())
        ],
        MaxReplicas=placement.get("max_replicas_per_node", 0),
        Platforms=[Platform(OS=os_name, Architecture=rest.partition("/")[0])] if os_name else [],
    )


def _convert_update(config: Section | None) -> UpdateConfig | None:
    if config is None:
        return None
    return UpdateConfig(
        Parallelism=config.get("parallelism", 1),
        Delay=config.get("delay", 0),
        FailureAction=config.get("failure_action", ""),
        Monitor=config.get("monitor", 0),
        MaxFailureRatio=config.get("max_failure_ratio", 0.0),
        Order=config.get("order", ""),
    )


def get_attachments(service: Section) -> Mapping[str, Section]:
    """Return a service's settings for each of the stack's networks that it joins."""
    if "network_mode" in service:
        return {}
    return service.get("networks") or {DEFAULT_NETWORK: Section(service.location)}


def _convert_networks(
    name: str, service: Section, namespace: Namespace, aliases: Mapping[str, list[str]]
) -> list[NetworkAttachmentConfig]:
    if "network_mode" in service:
        if service.get("networks"):
            text = "cannot be combined with networks"
            namespace.report.reject(service.locate("network_mode"), text)
        return [NetworkAttachmentConfig(Target=service["network_mode"])]
    # A task finds its stack's services without an alias, unless their names had to be changed.
    is_renamed = namespace.qualify_service(name) != namespace.qualify(name)
    attachments = []
    for key, attachment in get_attachments(service).items():
        target, network = namespace.find("networks", key, attachment.location)
        user_aliases = attachment.get("aliases", [])
        extra_aliases = [alias for alias in aliases.get(key, ()) if alias not in user_aliases]
        if namespace.shares_short_names or not network.get("external") or is_renamed:
            extra_aliases.append(name)
        implicit_aliases = [] if target in PREDEFINED_NETWORKS else extra_aliases
        attachments.append(
            NetworkAttachmentConfig(
                Target=target,
                Aliases=user_aliases + implicit_aliases,
                DriverOpts=dict(attachment.get("driver_opts", {})),
            )
        )
    return sorted(attachments, key=lambda attachment: attachment.Target)


def _allow_clean_exit(spec: ServiceSpec) -> ServiceSpec:
    """Allow tasks to exit with code 0 without being restarted.

    Servers (services with ports or `_SERVER_LABELS`) are excluded: their exit causes an outage.
    """
    is_job = spec.Mode.ReplicatedJob is not None or spec.Mode.GlobalJob is not None
    has_ports = spec.EndpointSpec is not None and bool(spec.EndpointSpec.Ports)
    is_server = has_ports or any(label.startswith(_SERVER_LABELS) for label in spec.Labels)
    policy = spec.TaskTemplate.RestartPolicy or RestartPolicy(Condition="on-failure")
    if is_job or is_server or policy.Condition not in ("none", "on-failure"):
        return spec
    template = replace(spec.TaskTemplate, RestartPolicy=policy)
    return replace(spec, Labels={MAY_EXIT.name: "auto", **spec.Labels}, TaskTemplate=template)


def _add_start_period(check: HealthConfig | None) -> HealthConfig:
    """Add a default start period. Without a test, the period applies to the image's check."""
    check = check or HealthConfig()
    if check.Test == ["NONE"] or check.StartPeriod:
        return check
    # The start period must not delay the first successful check.
    is_frequent = check.Interval is not UNSET and check.Interval < _START_INTERVAL_NS
    interval_ns = check.StartInterval or (check.Interval if is_frequent else UNSET)
    return replace(check, StartPeriod=START_PERIOD_NS, StartInterval=interval_ns)


def _escape_container_templates(spec: ContainerSpec) -> ContainerSpec:
    """Escape literal braces in a spec, so that templating expands only real placeholders."""
    if "{{" not in repr((spec.Hostname, spec.Env, spec.Mounts)):
        return spec
    from skep.api.container_templates import map_templates  # noqa: PLC0415 - slow to import

    return map_templates(spec, escape_literal_braces)


def escape_literal_braces(text: str) -> str:
    """Escape literal braces in a string, but keep placeholders such as `{{.Task.Slot}}`."""
    if "{{" not in text or (_TEMPLATE_FIELD.search(text) and _is_valid_template(text)):
        return text
    parts, position = [], 0
    for action in _TEMPLATE_ACTION.finditer(text):
        is_intended = action["escape"] or _TEMPLATE_FIELD.search(action[0])
        if is_intended and _is_valid_template(action[0]):
            parts += [_escape(text[position : action.start()]), action[0]]
            position = action.end()
    return "".join([*parts, _escape(text[position:])])


def _escape(text: str) -> str:
    """Escape `{{`, and also a trailing `{`, which would merge with the next placeholder."""
    return _OPENING_BRACES.sub(lambda braces: '{{"' + braces[0] + '"}}', text)


def _is_valid_template(template: str) -> bool:
    from skep.api.container_templates import is_valid_template  # noqa: PLC0415 - slow to import

    return is_valid_template(template)
