"""Show everything about one container."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from msgspec import UNSET
from msgspec.structs import replace

from api.errors import SkepError
from api.ids import short_id
from api.types.containers import (
    ContainerInspectResponse,
    ContainerState,
    DriverData,
    Health,
    HealthcheckResult,
    NetworkSettings,
)
from api.types.networks import EndpointSettings
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.render import mount_points, published_ports
from engine.core.containers.container_state import LifecycleState, Status
from engine.core.containers.health import HealthState
from engine.core.containers.links import links_of
from process.times import to_api_time

_LAUNCH_TIMEOUT_S = 10.0
_WITHOUT_NAMES = frozenset({"bridge", "host", "none"})


async def inspect(env: ContainersEnv, ref: str, *, size: bool = False) -> ContainerInspectResponse:
    """Return everything about a container; from memory, except for sizes.

    Errors:  NoSuchContainer.
    """
    if (recent := env.live.recent_exits.find(ref)) and recent.expects_inspect:
        recent.expects_inspect = False
        return recent.shown
    record = env.store.resolve(ref)
    live = env.live.of(record.id)
    live.expects_inspect = False
    if launching := live.launching:
        # cAdvisor asks as soon as the cgroup appears, and ignores a container that does not run.
        await asyncio.wait([launching], timeout=_LAUNCH_TIMEOUT_S)
        record = env.store.get(record.id)
    shown = render_container(env, record)
    if not size:
        return shown
    writable, image = await measure_sizes(env, record)
    return replace(shown, SizeRw=writable, SizeRootFs=writable + image)


def with_old_aliases(shown: ContainerInspectResponse) -> ContainerInspectResponse:
    """Return the answer with short id and host name among the aliases, as before API 1.45.

    Without them docker-compose 1 would connect the network again.
    """
    own = [name for name in (short_id(shown.Id), shown.Config.Hostname) if name]
    networks = {
        name: replace(each, Aliases=list(dict.fromkeys([*(each.Aliases or []), *own])))
        for name, each in shown.NetworkSettings.Networks.items()
        if name not in _WITHOUT_NAMES
    }
    networks = {**shown.NetworkSettings.Networks, **networks}
    return replace(shown, NetworkSettings=replace(shown.NetworkSettings, Networks=networks))


def with_old_config(
    env: ContainersEnv, shown: ContainerInspectResponse
) -> ContainerInspectResponse:
    """Return the answer with the main network's requested MAC address and `OnBuild` in `Config`.

    API 1.52 removed both.
    """
    record = env.store.find(shown.Id)
    main = next(iter(record.asked_endpoints.values()), None) if record else None
    address = shown.Config.MacAddress or (main.MacAddress if main else "")
    return replace(shown, Config=replace(shown.Config, MacAddress=address or UNSET, OnBuild=None))


async def measure_sizes(env: ContainersEnv, record: ContainerRecord) -> tuple[int, int]:
    """Return the bytes of the writable tree and of the image under it."""
    writable = await env.images.snapshotter.usage(record.id)
    image = env.images.store.find(record.image_id)
    return writable, image.size if image is not None else 0


def render_container(env: ContainersEnv, record: ContainerRecord) -> ContainerInspectResponse:
    """Return everything about a container that is known from memory."""
    files = env.files.directory(record.id)
    started_once = record.state.started_ns > 0
    live = env.live.of(record.id)
    driver_data = env.images.snapshotter.driver_data(record.id, record.chain_ids)
    return ContainerInspectResponse(
        Id=record.id,
        Created=to_api_time(record.created_ns),
        Path=record.path,
        Args=record.args,
        State=_state(record.state, record.health),
        Image=record.image_id,
        ResolvConfPath=str(files / "resolv.conf") if started_once else "",
        HostnamePath=str(files / "hostname") if started_once else "",
        HostsPath=str(files / "hosts") if started_once else "",
        LogPath=record.log_path,
        Name=f"/{record.name}",
        RestartCount=record.restart_count,
        ExecIDs=[key for key, each in live.execs.items() if not each.ended.is_set()] or None,
        HostConfig=replace(record.host_config, Links=_links(env, record)),
        GraphDriver=DriverData("overlay2", {"ID": record.id, **driver_data}),
        Mounts=mount_points(env, record),
        Config=record.config,
        NetworkSettings=_network(record),
    )


def _links(env: ContainersEnv, record: ContainerRecord) -> list[str] | None:
    """Return the links by full names: "/db:/web/sql"."""
    shown = []
    for target, alias in links_of(record.host_config):
        name = target
        with suppress(SkepError):  # it may have been removed
            name = env.store.resolve(target).name
        shown.append(f"/{name}:/{record.name}/{alias}")
    return shown or None


def _state(state: LifecycleState, health: HealthState | None) -> ContainerState:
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
        Health=_health(health) if health is not None else UNSET,
    )


def _health(health: HealthState) -> Health:
    results = [
        HealthcheckResult(
            to_api_time(each.start_ns), to_api_time(each.end_ns), each.exit_code, each.output
        )
        for each in health.results
    ]
    return Health(health.status, health.failing_streak, results)


def _network(record: ContainerRecord) -> NetworkSettings:
    running = record.state.has_process
    endpoints = render_endpoints(record)
    first = endpoints.get("bridge") or EndpointSettings()
    return NetworkSettings(
        SandboxID=record.id if running and record.sandbox_key else "",
        SandboxKey=record.sandbox_key if running else "",
        Ports=published_ports(record),
        EndpointID=first.EndpointID,
        Gateway=first.Gateway,
        GlobalIPv6Address=first.GlobalIPv6Address,
        GlobalIPv6PrefixLen=first.GlobalIPv6PrefixLen,
        IPAddress=first.IPAddress,
        IPPrefixLen=first.IPPrefixLen,
        IPv6Gateway=first.IPv6Gateway,
        MacAddress=first.MacAddress,
        Networks=endpoints,
    )


def render_endpoints(record: ContainerRecord) -> dict[str, EndpointSettings]:
    """Return the endpoints; addresses only while the container runs."""
    if record.state.has_process:
        return record.endpoints
    return {
        name: replace(
            each,
            EndpointID="",
            Gateway="",
            IPAddress="",
            IPPrefixLen=0,
            IPv6Gateway="",
            GlobalIPv6Address="",
            GlobalIPv6PrefixLen=0,
            MacAddress=each.MacAddress if not each.EndpointID else "",
        )
        for name, each in record.endpoints.items()
    }
