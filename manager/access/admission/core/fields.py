"""Map the fields and labels of a service spec to the entitlements that they require.

Each struct has an allow-list of fields. Only administrators may set an unlisted `skep.*` label.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct

from manager.access.admission.core.names import TEMPLATE_START, expand_safe_placeholders
from manager.rollouts.notifications.core.labels import is_inactive_label
from skep.api.access import privileges
from skep.api.access.fields.mounts import list_mount_requirements, list_target_requirements
from skep.api.access.fields.networks import list_endpoint_requirements
from skep.api.access.fields.process import (
    list_capability_requirements,
    list_log_requirements,
    list_oom_requirements,
    list_sysctl_requirements,
    list_ulimit_requirements,
)
from skep.api.access.fields.references import is_reserved_label
from skep.api.access.fields.rules import HARMLESS, FieldRule, apply_rules, require_if
from skep.api.access.rights import Requirement
from skep.api.labels.registry import find_label
from skep.api.labels.row import PREFIX, Access, LabelScope
from skep.api.labels.secret_variables import list_sources
from skep.api.node_networks import find_predefined_network
from skep.api.types.auth.access import AccessScope, Entitlement
from skep.api.types.cluster_networks import EndpointSpec, NetworkAttachmentConfig, PortConfig
from skep.api.types.container_spec import (
    AppArmorOptions,
    ContainerSpec,
    Privileges,
    SeccompOptions,
    SELinuxContext,
)
from skep.api.types.containers import Mount, VolumeDriverConfig, VolumeOptions
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.resources import Limit, ResourceObject, ResourceRequirements
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import RuntimeType, TaskSpec

_PROJECT_LABEL: Final = "com.docker.compose.project"
_MAX_QUOTED_LENGTH: Final = 100

_SECURITY_OPTIONS: Final = Entitlement.SECURITY_OPTIONS


def list_label_requirements(labels: Mapping[str, str], scope: LabelScope) -> list[Requirement]:
    """Return the requirements of an object's labels, excluding labels that grant privileges.

    The requirements of a privilege label depend on its value (skep/api/access/privileges.py).
    """
    requirements = []
    for key in labels:
        if not key.startswith(PREFIX) and not is_reserved_label(key):
            continue
        label, field = find_label(key), f"the label {key[:_MAX_QUOTED_LENGTH]}"
        access = Access.ADMIN if label is None else label.access
        if access is Access.ADMIN or (
            access is not Access.USER and scope is not LabelScope.SERVICE
        ):
            requirements.append(Requirement(field, None))
        elif access is Access.REQUESTS and not is_inactive_label(labels, key):
            requirements.append(Requirement(field, Entitlement.DAEMON_REQUESTS))
    return requirements


def list_node_label_requirements(
    labels: Mapping[str, str], stack: str, field: str
) -> list[Requirement]:
    """Return the requirements of the labels that a task puts on its container or on a volume."""
    return [
        Requirement(f"{field} {key[:_MAX_QUOTED_LENGTH]}", None)
        for key, value in labels.items()
        if is_reserved_label(key) or (key in (NAMESPACE_LABEL, _PROJECT_LABEL) and value != stack)
    ]


def list_service_requirements(
    spec: ServiceSpec, stack: str, scope: AccessScope | None
) -> list[Requirement]:
    """Return the entitlement requirements of a service in `stack`; ports are checked separately."""
    container = spec.TaskTemplate.ContainerSpec or ContainerSpec()
    requirements = [
        *list_label_requirements(spec.Labels, LabelScope.SERVICE),
        *privileges.list_label_requirements(spec.Labels),
        *apply_rules(spec, RULES[ServiceSpec]),
        *list_node_label_requirements(container.Labels, stack, "ContainerSpec.Labels"),
        *_list_swap_requirements(spec.TaskTemplate.Resources or ResourceRequirements()),
        *list_sysctl_requirements(
            container.Sysctls, "ContainerSpec.Sysctls", has_own_network=_has_own_network(spec)
        ),
    ]
    for index, mount in enumerate(container.Mounts):
        field = f"ContainerSpec.Mounts[{index}]"
        requirements += list_mount_requirements(mount, scope, field)
        requirements += _iter_template_requirements(mount, spec.Name, field)
        labels = (mount.VolumeOptions or VolumeOptions()).Labels or {}
        requirements += list_node_label_requirements(labels, stack, f"{field} with the label")
    for source in list_sources(spec.TaskTemplate):
        requirements += list_target_requirements(source.path, f"the {source.kind} {source.name}")
    return requirements


def _has_own_network(spec: ServiceSpec) -> bool:
    networks = (*spec.Networks, *spec.TaskTemplate.Networks)
    return all(find_predefined_network(network.Target) != "host" for network in networks)


def _iter_template_requirements(mount: Mount, name: str, field: str) -> Iterator[Requirement]:
    """Yield a templated mount's worst-case requirements; its expansion varies by task and node."""
    if TEMPLATE_START in mount.Target:
        target = expand_safe_placeholders(mount.Target, name)
        if target is None:
            yield Requirement(f"{field} with a computed target", _SECURITY_OPTIONS)
        else:
            yield from list_target_requirements(target, field)
    driver = (mount.VolumeOptions or VolumeOptions()).DriverConfig or VolumeDriverConfig()
    if any(TEMPLATE_START in value for value in (driver.Options or {}).values()):
        yield Requirement(f"{field} with a placeholder in a driver option", Entitlement.HOST_PATHS)


def _list_swap_requirements(resources: ResourceRequirements) -> list[Requirement]:
    memory_bytes = (resources.Limits or Limit()).MemoryBytes
    exceeds_default = not 0 <= (resources.SwapBytes or 0) <= memory_bytes
    return require_if(exceeds_default, "Resources.SwapBytes", Entitlement.NO_LIMITS)


def _list_nested_requirements(value: Struct | list[Struct], field: str) -> list[Requirement]:
    """Apply a nested struct's rules. As in the manual, field paths omit `TaskTemplate`."""
    prefix = "" if field == "TaskTemplate" else f"{field}."
    parts = value if isinstance(value, list) else [value]
    return [r for part in parts for r in apply_rules(part, RULES[type(part)], prefix)]


def _list_mode_requirements(mode: str, field: str) -> list[Requirement]:
    return require_if(mode != "default", field, _SECURITY_OPTIONS)


def _list_network_requirements(target: str, _field: str) -> list[Requirement]:
    is_host = find_predefined_network(target) == "host"
    return require_if(is_host, "the network host", Entitlement.HOST_NAMESPACES)


def _allow(names: str) -> dict[str, FieldRule]:
    return dict.fromkeys(names.split(), HARMLESS)


RULES: Final[Mapping[type[Struct], Mapping[str, FieldRule]]] = {
    ServiceSpec: {
        **_allow("Name Mode UpdateConfig RollbackConfig"),
        **_allow("Labels"),  # see `list_service_requirements`
        **dict.fromkeys(("TaskTemplate", "Networks", "EndpointSpec"), _list_nested_requirements),
    },
    EndpointSpec: {**_allow("Mode"), "Ports": _list_nested_requirements},
    PortConfig: _allow("Name Protocol TargetPort PublishMode PublishedPort"),  # see limits.py
    NetworkAttachmentConfig: {
        **_allow("Aliases"),  # see references.py
        "Target": _list_network_requirements,
        "DriverOpts": list_endpoint_requirements,
    },
    TaskSpec: {
        **_allow("RestartPolicy Placement ForceUpdate"),
        **dict.fromkeys(("ContainerSpec", "Resources", "Networks"), _list_nested_requirements),
        **dict.fromkeys(("PluginSpec", "NetworkAttachmentSpec"), None),
        "LogDriver": lambda driver, field: list_log_requirements(
            driver.Name, driver.Options, field
        ),
        "Runtime": lambda runtime, field: require_if(runtime != RuntimeType.CONTAINER, field, None),
    },
    ResourceRequirements: {
        **_allow("Limits MemorySwappiness"),
        **_allow("SwapBytes"),  # see `list_service_requirements`
        "Reservations": _list_nested_requirements,
    },
    ResourceObject: {**_allow("NanoCPUs MemoryBytes"), "GenericResources": Entitlement.DEVICES},
    ContainerSpec: {
        **_allow("Image Command Args Env Dir User Groups Init StopSignal TTY OpenStdin ReadOnly"),
        **_allow("StopGracePeriod Healthcheck Hosts DNSConfig Isolation CapabilityDrop"),
        **_allow("Labels Mounts Sysctls"),  # see `list_service_requirements`
        **_allow("Hostname Secrets Configs"),  # see references.py
        "Privileges": _list_nested_requirements,
        "CapabilityAdd": list_capability_requirements,
        "Ulimits": list_ulimit_requirements,
        "OomScoreAdj": list_oom_requirements,
    },
    Privileges: {
        **_allow("NoNewPrivileges"),
        **dict.fromkeys(("SELinuxContext", "Seccomp", "AppArmor"), _list_nested_requirements),
        "CredentialSpec": None,
    },
    SELinuxContext: dict.fromkeys(("Disable", "User", "Role", "Type", "Level"), _SECURITY_OPTIONS),
    SeccompOptions: {"Mode": _list_mode_requirements, "Profile": _SECURITY_OPTIONS},
    AppArmorOptions: {"Mode": _list_mode_requirements},
}
"""Field rules, keyed by struct type and field name."""
