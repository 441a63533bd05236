"""Set the clocks of simulated machines, and create jobs that depend on them."""

from __future__ import annotations

DAY_S = 86_400
SLOW_RAFT = {"Raft": {"ElectionTick": 25, "HeartbeatTick": 5}}


def get_store(cluster):
    return cluster.leader.manager.components.store


def has_offset(cluster, offset_s):
    """Return whether the cluster time is this far from the true time."""
    if cluster.leader is None:
        return False
    return abs((get_store(cluster).now_ns() - cluster.world.now_ns()) / 1e9 - offset_s) < 1


def set_clocks(machines, offset_s):
    for machine in machines:
        machine.clock_offset_s = offset_s


async def create_cron_job(cluster, schedule):
    """Create a scheduled job; return a function that counts its runs."""
    spec = {
        "Name": "report",
        "Labels": {"skep.schedule": schedule, "skep.schedule.overlap": "replace"},
        "Mode": {"ReplicatedJob": {}},
        "TaskTemplate": {"ContainerSpec": {"Image": "report:1"}},
    }
    job_id = (await cluster.request("POST", "/services/create", spec))["ID"]
    return lambda: get_store(cluster).view().services.get(job_id).job.iteration
