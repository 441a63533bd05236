"""Reservations of CPU and memory. A container's variable repeats them, so that rules can see it."""

from __future__ import annotations

from collections import Counter

from tests.sim.cluster.machine import Machine

CPU, MEMORY = "NanoCPUs", "MemoryBytes"
RESERVER_IMAGE = "reserver:1"


def add_reservation(service: dict, reservation: dict[str, int]) -> dict:
    """Add a reservation to a service's spec, and return the spec."""
    template = service["TaskTemplate"]
    template["Resources"] = {"Reservations": reservation}
    variables = [f"RESERVES_{resource}={amount}" for resource, amount in reservation.items()]
    template["ContainerSpec"].setdefault("Env", []).extend(variables)
    return service


def build_reserver(name: str, replicas: int, reservation: dict[str, int]) -> dict:
    """Return a service whose tasks only take room."""
    spec = {
        "Name": name,
        "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {"ContainerSpec": {"Image": RESERVER_IMAGE}},
    }
    return add_reservation(spec, reservation)


def compute_free(machine: Machine) -> Counter[str]:
    """Return the resources that no running container has reserved; negative if overcommitted."""
    info = machine.describe()
    free = Counter({CPU: info.NCPU * 10**9, MEMORY: info.MemTotal})
    for container in machine.engine.list_running():
        variables = container.variables
        free.subtract({name: int(variables.get(f"RESERVES_{name}", 0)) for name in free})
    return free
