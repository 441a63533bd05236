"""Build a machine's containers and local data."""

from __future__ import annotations

from skep.api.types.containers import ContainerSummary
from skep.client.machines.core.local_data import LocalData


def create_container(name, state="running", labels=None, mounts=()):
    return ContainerSummary(
        Id=name, Names=[f"/{name}"], State=state, Labels=labels or {}, Mounts=list(mounts),
        Image="", ImageID="", Command="", Created=0, Ports=[], Status="", HostConfig=None,
        NetworkSettings=None,
    )  # fmt: skip


def create_data(**objects):
    return LocalData(data_root="/var/lib/skep", **objects)
