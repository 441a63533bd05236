"""Inspect a container."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from msgspec import UNSET
from msgspec.structs import replace

from engine.containers.core.container_state import LifecycleState, Status
from engine.containers.core.health import HealthState
from engine.containers.env import ContainersEnv
from engine.containers.log_source import get_log_path
from engine.containers.record import ContainerRecord
from engine.containers.render import published_ports, render_mount_points
from engine.core.links import parse_links
from skep.api.errors import SkepError
from skep.api.ids import short_id
from skep.api.types.containers import (
    ContainerInspectResponse,
    ContainerState,
    DriverData,
    Health,
    HealthcheckResult,
    NetworkSettings,
)
from skep.api.types.networks import EndpointSettings
from skep.process.times import to_api_time

_LAUNCH_TIMEOUT_S = 10.0
_NETWORKS_WITHOUT_ALIASES = frozenset({"bridge", "host", "none"})


async def inspect(env: ContainersEnv, ref: str, *, size: bool = False) -> ContainerInspectResponse:
    """Return a container's configuration and state. The disk is read only if `size` is set.

    Errors:  NoSuchContainer.
    """
    # After a request for its log, an auto-removed container can still be inspected once.
    if (recent := env.tracker.recent_exits.find(ref)) and recent.expects_inspect:
        recent.expects_inspect = False
        return recent.response
    record = env.store.resolve(ref)
    tracked = env.tracker.get_or_create(record.id)
    tracked.expects_inspect = False
    if launching := tracked.launching:
        # Wait for the launch to finish: cAdvisor inspects a container as soon as its cgroup
        # appears, and would ignore it if it were still reported as stopped.
        await asyncio.wait([launching], timeout=_LAUNCH_TIMEOUT_S)
        record = env.store.get(record.id)
    response = render_container(env, record)
    if not size:
        return response
    writable_bytes, image_bytes = await measure_sizes(env, record)
    return replace(response, SizeRw=writable_bytes, SizeRootFs=writable_bytes + image_bytes)


def with_legacy_aliases(response: ContainerInspectResponse) -> ContainerInspectResponse:
    """Add the short id and the hostname to the network aliases, for API versions before 1.45.

    Without these aliases, docker-compose v1 would reconnect the container to the network.
    """
    implicit_aliases = [name for name in (short_id(response.Id), response.Config.Hostname) if name]
    networks = {
        name: replace(
            endpoint, Aliases=list(dict.fromkeys([*(endpoint.Aliases or []), *implicit_aliases]))
        )
        for name, endpoint in response.NetworkSettings.Networks.items()
        if name not in _NETWORKS_WITHOUT_ALIASES
    }
    networks = {**response.NetworkSettings.Networks, **networks}
    return replace(response, NetworkSettings=replace(response.NetworkSettings, Networks=networks))


def with_legacy_config(
    env: ContainersEnv, response: ContainerInspectResponse
) -> ContainerInspectResponse:
    """Add `OnBuild` and the primary network's requested MAC address to `Config`.

    API 1.52 removed both.
    """
    record = env.store.find(response.Id)
    primary = next(iter(record.requested_endpoints.values()), None) if record else None
    mac_address = response.Config.MacAddress or (primary.MacAddress if primary else "")
    return replace(
        response, Config=replace(response.Config, MacAddress=mac_address or UNSET, OnBuild=None)
    )


async def measure_sizes(env: ContainersEnv, record: ContainerRecord) -> tuple[int, int]:
    """Return the sizes of the writable layer and of the image, in bytes."""
    writable_bytes = await env.images.snapshotter.usage(record.id)
    image = env.images.store.unfiltered.find(record.image_id)
    return writable_bytes, image.size if image is not None else 0


def render_container(env: ContainersEnv, record: ContainerRecord) -> ContainerInspectResponse:
    """Build the inspect response from in-memory state."""
    directory = env.files.directory(record.id)
    has_started = record.state.started_ns > 0
    tracked = env.tracker.get_or_create(record.id)
    driver_data = env.images.snapshotter.driver_data(record.id, record.chain_ids)
    return ContainerInspectResponse(
        Id=record.id,
        Created=to_api_time(record.created_ns),
        Path=record.path,
        Args=record.args,
        State=_render_state(record.state, record.health),
        Image=record.image_id,
        ImageManifestDescriptor=record.image_manifest or UNSET,
        ResolvConfPath=f"{directory}/resolv.conf" if has_started else "",
        HostnamePath=f"{directory}/hostname" if has_started else "",
        HostsPath=f"{directory}/hosts" if has_started else "",
        LogPath=get_log_path(env, record),
        Name=f"/{record.name}",
        RestartCount=record.restart_count,
        AppArmorProfile=record.apparmor_profile,
        ProcessLabel=record.process_label,
        MountLabel=record.mount_label,
        ExecIDs=[
            exec_id for exec_id, instance in tracked.execs.items() if not instance.ended.is_set()
        ]
        or None,
        HostConfig=replace(
            record.host_config,
            Links=_render_links(env, record),
            NetworkMode=record.requested_network_mode or record.host_config.NetworkMode,
        ),
        GraphDriver=DriverData("overlay2", {"ID": record.id, **driver_data}),
        Mounts=render_mount_points(env, record),
        Config=record.config,
        NetworkSettings=_render_network_settings(record),
    )


def _render_links(env: ContainersEnv, record: ContainerRecord) -> list[str] | None:
    """Return the links in the format of inspect, such as "/db:/web/sql"."""
    links = []
    for target, alias in parse_links(record.host_config):
        name = target
        with suppress(SkepError):  # the target may have been removed
            name = env.store.unfiltered.resolve(target).name
        links.append(f"/{name}:/{record.name}/{alias}")
    return links or None


def _render_state(state: LifecycleState, health: HealthState | None) -> ContainerState:
    return ContainerState(
        Status=state.status,
        Running=state.is_running,
        Paused=state.status is Status.PAUSED,
        Restarting=state.status is Status.RESTARTING,
        OOMKilled=state.oom_killed,
        Dead=state.status is Status.DEAD,
        Pid=state.pid,
        ExitCode=state.exit_code,
        Error=state.error,
        StartedAt=to_api_time(state.started_ns),
        FinishedAt=to_api_time(state.finished_ns),
        Health=_render_health(health) if health is not None else UNSET,
    )


def _render_health(health: HealthState) -> Health:
    results = [
        HealthcheckResult(
            to_api_time(result.start_ns),
            to_api_time(result.end_ns),
            result.exit_code,
            result.output,
        )
        for result in health.results
    ]
    return Health(health.status, health.failing_streak, results)


def _render_network_settings(record: ContainerRecord) -> NetworkSettings:
    running = record.state.has_process
    endpoints = render_endpoints(record)
    bridge = endpoints.get("bridge") or EndpointSettings()
    return NetworkSettings(
        SandboxID=record.id if running and record.sandbox_key else "",
        SandboxKey=record.sandbox_key if running else "",
        Ports=published_ports(record),
        EndpointID=bridge.EndpointID,
        Gateway=bridge.Gateway,
        GlobalIPv6Address=bridge.GlobalIPv6Address,
        GlobalIPv6PrefixLen=bridge.GlobalIPv6PrefixLen,
        IPAddress=bridge.IPAddress,
        IPPrefixLen=bridge.IPPrefixLen,
        IPv6Gateway=bridge.IPv6Gateway,
        MacAddress=bridge.MacAddress,
        Networks=endpoints,
    )


def render_endpoints(record: ContainerRecord) -> dict[str, EndpointSettings]:
    """Return the network endpoints. Their addresses are cleared if the container is stopped."""
    if record.state.has_process:
        return record.endpoints
    return {
        name: replace(
            endpoint,
            EndpointID="",
            Gateway="",
            IPAddress="",
            IPPrefixLen=0,
            IPv6Gateway="",
            GlobalIPv6Address="",
            GlobalIPv6PrefixLen=0,
            MacAddress=endpoint.MacAddress if not endpoint.EndpointID else "",
        )
        for name, endpoint in record.endpoints.items()
    }
