"""Plans of simulation runs: cluster size, driver options and fault probabilities."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from random import Random

from tests.sim.schedule.member import DriverOptions
from tests.sim.schedule.network import RELIABLE, NetworkConditions


@dataclass(frozen=True, slots=True)
class Probabilities:
    """The probability of each event per unit of time."""

    proposal: float = 0.08
    change: float = 0.004
    read: float = 0.02
    transfer: float = 0.002
    crash: float = 0.003
    restart: float = 0.02
    disk_failure: float = 0.001
    partition: float = 0.003
    heal: float = 0.008
    storm: float = 0.002
    retiming: float = 0.0
    contact: float = 0.0
    old_disk: float = 0.0


_OPTIONAL_EVENTS = ("change", "crash", "partition", "storm", "disk_failure", "transfer")


@dataclass(frozen=True, slots=True)
class Plan:
    """A cluster's size, its driver options, fault probabilities, and usual network conditions."""

    members: int = 3
    units: int = 3_000
    driver: DriverOptions = field(default_factory=DriverOptions)
    probabilities: Probabilities = field(default_factory=Probabilities)
    conditions: NetworkConditions = RELIABLE


def plan_for_seed(seed: int) -> Plan:
    """Return a plan: the size, the driver and the kinds of faults vary by seed."""
    random = Random(f"plan {seed}")
    driver = DriverOptions(
        is_async=random.random() < 0.5,
        snapshot_every=random.choice([8, 20, 60]),
        keep_entries=random.choice([0, 3, 10]),
    )
    disabled = {name: 0.0 for name in _OPTIONAL_EVENTS if random.random() < 0.25}
    chances = Probabilities(retiming=0.002, contact=0.02, old_disk=0.02 * (seed % 2))
    return Plan(
        members=random.choice([1, 2, 3, 3, 3, 4, 5, 5]),
        driver=driver,
        probabilities=replace(chances, **disabled),
    )


def harsh_plan_for_seed(seed: int) -> Plan:
    """Return a short plan with many faults that expose mutations: lost leaders, stale messages."""
    random = Random(f"harsh {seed}")
    return Plan(
        members=random.choice([3, 5]),
        units=1_500,
        driver=DriverOptions(
            is_async=random.random() < 0.5,
            snapshot_every=random.choice([5, 1000]),
            keep_entries=random.choice([0, 3]),
        ),
        probabilities=Probabilities(
            proposal=0.15,
            change=random.choice([0.0, 0.0, 0.01]),
            read=0.05,
            transfer=random.choice([0.0, 0.01]),
            crash=random.choice([0.003, 0.01]),
            restart=0.03,
            disk_failure=0.0,
            partition=random.choice([0.01, 0.02]),
            heal=random.choice([0.008, 0.02]),
            storm=random.choice([0.01, 0.03]),
        ),
    )
