"""Warn about service, network and swarm settings that are stored but have no effect."""

from __future__ import annotations

from skep.api.node_networks import is_node_local
from skep.api.raft_timing import TIMING_SCHEMA, clamp_ticks, list_tick_violations
from skep.api.types.cluster_networks import NetworkSpec
from skep.api.types.networks import NetworkCreateRequest
from skep.api.types.services import ServiceSpec
from skep.api.types.swarm import RaftConfig, SwarmSpec


def list_ignored_service_fields(spec: ServiceSpec) -> list[str]:
    """Return a warning for each field of a service that has no effect in this spec."""
    task = spec.TaskTemplate
    is_global = spec.Mode.Global is not None or spec.Mode.GlobalJob is not None
    preferences = task.Placement and task.Placement.Preferences
    configs = task.ContainerSpec.Configs if task.ContainerSpec else []
    has_runtime_config = any(config.File is None for config in configs)
    networks_differ = spec.Networks and task.Networks and spec.Networks != task.Networks
    return _format_warnings(
        ("Placement.Preferences", is_global and preferences, "a global service is not spread"),
        ("Networks", networks_differ, "TaskTemplate.Networks takes precedence"),
        ("Configs.Runtime", has_runtime_config, "it is for credential specs on Windows"),
    )


def list_ignored_network_fields(request: NetworkCreateRequest, spec: NetworkSpec) -> list[str]:
    """Return a warning for each field of a create request that has no effect on the network."""
    if request.IPAM is None:
        return []
    pools = request.IPAM.Config
    has_options = request.IPAM.Options and request.IPAM.Driver in {"", "default"}
    return _format_warnings(
        ("IPAM.Options", has_options, "the default IPAM driver has none"),
        (
            "AuxiliaryAddresses",
            not is_node_local(spec) and any(pool.AuxiliaryAddresses for pool in pools),
            "an overlay network cannot reserve addresses; use --ip-range",
        ),
        ("Gateway", any(pool.Gateway and not pool.Subnet for pool in pools), "it has no Subnet"),
        ("IPRange", any(pool.IPRange and not pool.Subnet for pool in pools), "it has no Subnet"),
    )


def list_ignored_swarm_fields(spec: SwarmSpec, schema: int) -> list[str]:
    """Return a warning for each non-default swarm setting that has no effect."""
    raft = spec.Raft
    has_ca_options = any(external.Options for external in spec.CAConfig.ExternalCAs)
    return _format_warnings(
        *_list_ignored_ticks(raft, schema),
        ("Raft.KeepOldSnapshots", raft.KeepOldSnapshots, "one snapshot is kept"),
        ("ExternalCAs.Options", has_ca_options, "the protocol cfssl has none"),
    )


def _list_ignored_ticks(raft: RaftConfig, schema: int) -> list[tuple[str, object, str]]:
    if schema >= TIMING_SCHEMA:
        return [
            (f"Raft.{name}", True, f"{rule}, so {value} applies")
            for name, value, rule in list_tick_violations(raft.ElectionTick, raft.HeartbeatTick)
        ]
    election, heartbeat = clamp_ticks(0, 0)
    reason = "it applies once all managers run Skep 0.4.0"
    return [
        ("Raft.ElectionTick", raft.ElectionTick not in {0, election}, reason),
        ("Raft.HeartbeatTick", raft.HeartbeatTick not in {0, heartbeat}, reason),
    ]


def _format_warnings(*rows: tuple[str, object, str]) -> list[str]:
    return [f"{name} is ignored: {reason}" for name, is_ignored, reason in rows if is_ignored]
