"""List the settings of a swarm that its stack file cannot express."""

from __future__ import annotations

from collections.abc import Iterator

from agent.core.migration.inventory import PREDEFINED, Json
from agent.core.migration.swarm import (
    SavedSwarm,
    attachments_of,
    flatten_settings,
    has_node_settings,
    hostname_of,
)

_CONTAINER = "TaskTemplate.ContainerSpec."
# The paths that `service_entry` writes, including their children. Any other setting is lost, even
# one that a later Docker adds.
_EXPORTED = (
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
    *(f"{_CONTAINER}{key}" for key in (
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
_DERIVED = (
    "TaskTemplate.Placement.Platforms",
    "TaskTemplate.ForceUpdate",
    f"{_CONTAINER}Mounts.VolumeOptions.Labels.com.docker.stack",
)
_DEFAULTS = frozenset(
    {("TaskTemplate.Runtime", "container"), (f"{_CONTAINER}Isolation", "default")}
)


def list_stack_losses(saved: SavedSwarm) -> Iterator[str]:
    """Yield a line for each difference between the swarm and a deployment of its stack file."""
    specs = [service["Spec"] for service in saved.services]
    for spec in specs:
        yield from (f"service {spec['Name']} {line}" for line in _service_losses(spec))
        if spec["Name"] in saved.completed_jobs:
            yield f"service {spec['Name']} has completed, and will run again"
    used = {attachment["Target"] for spec in specs for attachment in attachments_of(spec)}
    for network in saved.networks:
        yield from (f"network {network['Name']} {line}" for line in _network_losses(network, used))
    for node in filter(has_node_settings, saved.nodes):
        settings = [f"{key}={value}" for key, value in (node["Spec"].get("Labels") or {}).items()]
        settings.append(f"availability {node['Spec']['Availability']}")
        yield f"node {hostname_of(node)} loses its settings: {', '.join(settings)}"


def _service_losses(spec: Json) -> Iterator[str]:
    job = (spec.get("Mode") or {}).get("ReplicatedJob") or {}
    defaults = {*_DEFAULTS, ("Mode.ReplicatedJob.MaxConcurrent", job.get("TotalCompletions"))}
    prefixes = tuple(f"{path}." for path in (*_EXPORTED, *_DERIVED))
    for path, value in flatten_settings(spec):
        if not f"{path}.".startswith(prefixes) and (path, value) not in defaults:
            effect = ": its tasks will see the whole volume" if path.endswith("Subpath") else ""
            yield f"loses {path.removeprefix(_CONTAINER)}={value}{effect}"
        elif path.endswith("Constraints") and value.strip().startswith("node.id"):
            yield f"has the constraint {value}, but nodes get new ids"
    for mount in (spec["TaskTemplate"].get("ContainerSpec") or {}).get("Mounts") or ():
        driver = (mount.get("VolumeOptions") or {}).get("DriverConfig")
        if not mount.get("Source") and any(flatten_settings(driver)):
            yield f"loses the driver's settings of its volume at {mount['Target']}"


def _network_losses(network: Json, used: set[str]) -> Iterator[str]:
    if network["Name"] in PREDEFINED or network.get("Ingress"):
        return
    if network["Id"] not in used:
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
