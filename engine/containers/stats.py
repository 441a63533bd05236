"""Report a container's resource usage for `docker stats`, as a single sample or as a stream."""

from __future__ import annotations

from collections.abc import AsyncGenerator

from msgspec import UNSET

from engine.containers.core.create_checks import joined_container
from engine.containers.core.stats import StatsSample, parse_sample
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from skep.api.errors import SkepError
from skep.api.types.stats import ContainerStatsResponse, CpuStats
from skep.process.times import ZERO_TIME, to_api_time

_INTERVAL_S = 1.0
# Time between two samples. It must be well above the 10 ms resolution of the host's CPU time.
_SAMPLE_GAP_S = 0.5


async def stats_once(
    env: ContainersEnv, ref: str, *, one_shot: bool, os_type: bool
) -> ContainerStatsResponse:
    """Return a snapshot of a container's resource usage.

    Unless `one_shot` is set, an extra sample is taken half a second earlier for `precpu_stats`.
    A stopped container has empty counters. If `os_type` is true, the response includes that field.

    Errors:  NoSuchContainer.
    """
    record = env.store.resolve(ref)
    previous = None
    if not one_shot:
        previous = await _take_sample(env, record)
        if previous is not None:
            await env.clock.sleep(_SAMPLE_GAP_S)
    record = env.store.get(record.id)
    return _build_response(record, await _take_sample(env, record), previous, os_type=os_type)


def stats_stream(
    env: ContainersEnv, ref: str, *, os_type: bool
) -> AsyncGenerator[ContainerStatsResponse, None]:
    """Stream a container's resource usage once per second, until the container is removed.

    Errors:  NoSuchContainer (raised before the stream starts).
    """
    return _stream(env, env.store.resolve(ref), os_type=os_type)


async def _stream(
    env: ContainersEnv, record: ContainerRecord, *, os_type: bool
) -> AsyncGenerator[ContainerStatsResponse, None]:
    previous: StatsSample | None = None
    current: ContainerRecord | None = record
    while current is not None:
        sample = await _take_sample(env, current)
        yield _build_response(current, sample, previous, os_type=os_type)
        previous = sample
        await env.clock.sleep(_INTERVAL_S)
        current = env.store.find(record.id)


async def _take_sample(env: ContainersEnv, record: ContainerRecord) -> StatsSample | None:
    if not record.state.has_process:
        return None
    counters = await env.tracker.stats_collector.read(env.stats, record.id, record.state.pid)
    if counters is None:
        return None
    return parse_sample(
        version=counters.version,
        files=counters.files,
        net_dev=counters.net_dev if _has_network_stats(env, record) else "",
        cpu_stat=counters.cpu_stat,
        read_ns=counters.read_ns,
        host_memory_bytes=env.kernel.features().memory_bytes,
    )


def _has_network_stats(env: ContainersEnv, record: ContainerRecord) -> bool:
    """Return whether a container has network statistics; with host networking it has none."""
    mode = record.host_config.NetworkMode
    ref = joined_container(mode)
    if ref is None:
        return mode != "host"
    try:
        return env.store.unfiltered.resolve(ref).host_config.NetworkMode != "host"
    except SkepError:
        return True


def _build_response(
    record: ContainerRecord,
    sample: StatsSample | None,
    previous: StatsSample | None,
    *,
    os_type: bool,
) -> ContainerStatsResponse:
    os_name = "linux" if os_type else UNSET
    if sample is None:
        return ContainerStatsResponse(id=record.id, name=f"/{record.name}", os_type=os_name)
    return ContainerStatsResponse(
        id=record.id,
        name=f"/{record.name}",
        os_type=os_name,
        read=to_api_time(sample.read_ns),
        cpu_stats=sample.cpu,
        memory_stats=sample.memory,
        networks=sample.networks or UNSET,
        pids_stats=sample.pids,
        blkio_stats=sample.blkio,
        preread=to_api_time(previous.read_ns) if previous is not None else ZERO_TIME,
        precpu_stats=previous.cpu if previous is not None else CpuStats(),
    )
