"""List the settings of a swarm that its stack file cannot express."""

from __future__ import annotations

from collections.abc import Iterator

from agent.migration.core.inventory import PREDEFINED_NETWORKS, Json
from agent.migration.core.swarm import (
    SavedSwarm,
    flatten_settings,
    get_hostname,
    get_network_attachments,
    has_node_settings,
)

_CONTAINER_PREFIX = "TaskTemplate.ContainerSpec."
# The spec fields that `build_service_entry` exports, including their children. Any other setting is
# lost, including fields that later versions of Docker add.
_EXPORTED_FIELDS = (
    "Name", "Labels", "UpdateConfig", "RollbackConfig", "Networks.Target", "Networks.Aliases",
    "Mode.Replicated", "Mode.ReplicatedJob.TotalCompletions", "EndpointSpec.Mode",
    *(f"EndpointSpec.Ports.{key}" for key in (
        "Protocol", "TargetPort", "PublishedPort", "PublishMode",
    )),
    *(f"TaskTemplate.{key}" for key in (
        "LogDriver", "RestartPolicy", "Networks.Target", "Networks.Aliases",
        "Placement.Constraints", "Placement.Preferences", "Placement.MaxReplicas",
        "Resources.Limits", "Resources.Reservations.NanoCPUs", "Resources.Reservations.MemoryBytes",
    )),
    *(f"{_CONTAINER_PREFIX}{key}" for key in (
        "Image", "Command", "Args", "Env", "Hostname", "User", "Dir", "Labels", "TTY", "Init",
        "ReadOnly", "StopSignal", "StopGracePeriod", "Hosts", "OpenStdin", "Ulimits", "Sysctls",
        "CapabilityAdd", "CapabilityDrop", "Secrets", "Configs", "DNSConfig.Nameservers",
        "DNSConfig.Search", "Healthcheck.Test", "Healthcheck.Interval", "Healthcheck.Timeout",
        "Healthcheck.StartPeriod", "Healthcheck.Retries", "Mounts.Type", "Mounts.Source",
        "Mounts.Target", "Mounts.ReadOnly", "Mounts.BindOptions.Propagation",
        "Mounts.VolumeOptions.NoCopy", "Mounts.VolumeOptions.DriverConfig",
        "Mounts.TmpfsOptions.SizeBytes",
    )),
)  # fmt: skip
# Settings that are safe to omit: a deployment regenerates them, or they are only update counters.
_DERIVED_FIELDS = (
    "TaskTemplate.Placement.Platforms",
    "TaskTemplate.ForceUpdate",
    f"{_CONTAINER_PREFIX}Mounts.VolumeOptions.Labels.com.docker.stack",
)
_DEFAULTS = frozenset(
    {("TaskTemplate.Runtime", "container"), (f"{_CONTAINER_PREFIX}Isolation", "default")}
)


def list_unexported_settings(swarm: SavedSwarm) -> Iterator[str]:
    """Yield a line for each difference between the swarm and a deployment of its stack file."""
    specs = [service["Spec"] for service in swarm.services]
    for spec in specs:
        yield from (
            f"service {spec['Name']} {line}" for line in _list_unexported_service_settings(spec)
        )
        if spec["Name"] in swarm.completed_jobs:
            yield f"service {spec['Name']} has completed, and will run again"
    used_network_ids = {
        attachment["Target"] for spec in specs for attachment in get_network_attachments(spec)
    }
    for network in swarm.networks:
        yield from (
            f"network {network['Name']} {line}"
            for line in _list_unexported_network_settings(network, used_network_ids)
        )
    for node in filter(has_node_settings, swarm.nodes):
        settings = [f"{key}={value}" for key, value in (node["Spec"].get("Labels") or {}).items()]
        settings.append(f"availability {node['Spec']['Availability']}")
        yield f"node {get_hostname(node)} loses its settings: {', '.join(settings)}"


def _list_unexported_service_settings(spec: Json) -> Iterator[str]:
    job = (spec.get("Mode") or {}).get("ReplicatedJob") or {}
    defaults = {*_DEFAULTS, ("Mode.ReplicatedJob.MaxConcurrent", job.get("TotalCompletions"))}
    prefixes = tuple(f"{path}." for path in (*_EXPORTED_FIELDS, *_DERIVED_FIELDS))
    for path, value in flatten_settings(spec):
        if not f"{path}.".startswith(prefixes) and (path, value) not in defaults:
            effect = ": its tasks will see the whole volume" if path.endswith("Subpath") else ""
            yield f"loses {path.removeprefix(_CONTAINER_PREFIX)}={value}{effect}"
        elif path.endswith("Constraints") and value.strip().startswith("node.id"):
            yield f"has the constraint {value}, but nodes get new ids"
    for mount in (spec["TaskTemplate"].get("ContainerSpec") or {}).get("Mounts") or ():
        driver = (mount.get("VolumeOptions") or {}).get("DriverConfig")
        if not mount.get("Source") and any(flatten_settings(driver)):
            yield f"loses the driver's settings of its volume at {mount['Target']}"


def _list_unexported_network_settings(network: Json, used_network_ids: set[str]) -> Iterator[str]:
    if network["Name"] in PREDEFINED_NETWORKS or network.get("Ingress"):
        return
    if network["Id"] not in used_network_ids:
        yield "is left out: no service uses it"
    elif network["Driver"] != "overlay":
        yield "is external: create it before the deployment"
    else:
        if network.get("EnableIPv6"):
            yield "loses IPv6"
        for pool in (network.get("IPAM") or {}).get("Config") or ():
            is_default_gateway = pool.get("Gateway", ".1").endswith((".1", "::1"))
            for path, value in flatten_settings(pool):
                if path != "Subnet" and not (path == "Gateway" and is_default_gateway):
                    yield f"loses {path}={value}"
