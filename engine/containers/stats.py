"""Statistics of a container: once, or every second until the client leaves."""

from __future__ import annotations

from collections.abc import AsyncGenerator

from msgspec import UNSET

from api.errors import SkepError
from api.types.stats import ContainerStatsResponse, CpuStats
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.containers.create_checks import joined_container
from engine.core.containers.stats import Sample, parse_sample
from process.times import ZERO_TIME, to_api_time

_PERIOD_S = 1.0
# Long enough for the machine's CPU time, which has a resolution of 10 ms.
_BASE_S = 0.5


async def stats_once(
    env: ContainersEnv, ref: str, *, one_shot: bool, os_type: bool
) -> ContainerStatsResponse:
    """Return one answer; unless `one_shot`, with the CPU times of half a second earlier.

    Without a running container all counters are empty. Errors: NoSuchContainer.
    """
    record = env.store.resolve(ref)
    before = None
    if not one_shot:
        before = await _sample(env, record)
        if before is not None:
            await env.clock.sleep(_BASE_S)
    record = env.store.get(record.id)
    return _answer(record, await _sample(env, record), before, os_type=os_type)


def stats_stream(
    env: ContainersEnv, ref: str, *, os_type: bool
) -> AsyncGenerator[ContainerStatsResponse, None]:
    """Return one answer per second until the container is removed.

    Errors:  NoSuchContainer, before the first answer.
    """
    return _stream(env, env.store.resolve(ref), os_type=os_type)


async def _stream(
    env: ContainersEnv, record: ContainerRecord, *, os_type: bool
) -> AsyncGenerator[ContainerStatsResponse, None]:
    before: Sample | None = None
    found: ContainerRecord | None = record
    while found is not None:
        sample = await _sample(env, found)
        yield _answer(found, sample, before, os_type=os_type)
        before = sample
        await env.clock.sleep(_PERIOD_S)
        found = env.store.find(record.id)


async def _sample(env: ContainersEnv, record: ContainerRecord) -> Sample | None:
    if not record.state.has_process:
        return None
    counters = await env.live.readings.of(env.stats, record.id, record.state.pid)
    if counters is None:
        return None
    return parse_sample(
        version=counters.version,
        files=counters.files,
        net_dev=counters.net_dev if _has_own_counters(env, record) else "",
        cpu_stat=counters.cpu_stat,
        read_ns=counters.read_ns,
        machine_bytes=env.kernel.features().memory_bytes,
    )


def _has_own_counters(env: ContainersEnv, record: ContainerRecord) -> bool:
    """Return whether a container has its own traffic counters, unlike one in the host's network."""
    mode = record.host_config.NetworkMode
    ref = joined_container(mode)
    if ref is None:
        return mode != "host"
    try:
        return env.store.resolve(ref).host_config.NetworkMode != "host"
    except SkepError:
        return True


def _answer(
    record: ContainerRecord, sample: Sample | None, before: Sample | None, *, os_type: bool
) -> ContainerStatsResponse:
    kind = "linux" if os_type else UNSET
    if sample is None:
        return ContainerStatsResponse(id=record.id, name=f"/{record.name}", os_type=kind)
    return ContainerStatsResponse(
        id=record.id,
        name=f"/{record.name}",
        os_type=kind,
        read=to_api_time(sample.read_ns),
        cpu_stats=sample.cpu,
        memory_stats=sample.memory,
        networks=sample.networks or UNSET,
        pids_stats=sample.pids,
        blkio_stats=sample.blkio,
        preread=to_api_time(before.read_ns) if before is not None else ZERO_TIME,
        precpu_stats=before.cpu if before is not None else CpuStats(),
    )
