"""VXLAN network identifiers (VNIs): one per overlay subnet, unique in the cluster.

Source:  Docker's swarm mode starts at 4097; a VNI has 24 bits (RFC 7348).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from itertools import chain, islice

from manager.state.objects.network import Network
from skep.api.cluster_errors import FailedPrecondition
from skep.api.types.objects import Driver

FIRST_VNI, LAST_VNI = 4097, (1 << 24) - 1
VNI_OPTION = "com.docker.network.driver.overlay.vxlanid_list"
_MAX_DIGITS = 8


class VnisExhausted(FailedPrecondition):
    """All VNIs are in use."""

    def __init__(self) -> None:
        super().__init__(f"no VXLAN id from {FIRST_VNI} to {LAST_VNI} is free")


class VniTaken(FailedPrecondition):
    """Another network already uses a requested VNI."""

    def __init__(self, vni: int) -> None:
        super().__init__(f"the VXLAN id {vni} is in use by another network")


def get_vnis(network: Network) -> list[int]:
    """Return a network's VNIs in the order of its subnets; [] if it has none."""
    return parse_vnis(network.driver_state.Options.get(VNI_OPTION, ""))


def parse_vnis(text: str) -> list[int]:
    """Parse a comma-separated list of VNIs; return [] if it is invalid."""
    parts = [part.strip() for part in text.split(",") if part.strip()]
    is_valid = all(
        part.isascii() and part.isdecimal() and len(part) <= _MAX_DIGITS for part in parts
    )
    return [int(part) for part in parts] if is_valid else []


def allocate_vnis(
    count: int, requested: Collection[int], others: Iterable[Network], after: int = 0
) -> list[int]:
    """Return `count` VNIs: the requested VNIs first, then free VNIs that follow `after`.

    Errors:  VnisExhausted, VniTaken.
    """
    taken = {vni for network in others for vni in get_vnis(network)}
    vnis = list(requested)[:count]
    if conflicts := taken.intersection(vnis):
        raise VniTaken(min(conflicts))
    taken.update(vnis)
    start = after + 1 if FIRST_VNI <= after < LAST_VNI else FIRST_VNI
    free = (
        vni
        for vni in chain(range(start, LAST_VNI + 1), range(FIRST_VNI, start))
        if vni not in taken
    )
    vnis += islice(free, count - len(vnis))
    if len(vnis) < count:
        raise VnisExhausted
    return vnis


def build_driver_state(driver: str, options: dict[str, str], vnis: Iterable[int]) -> Driver:
    """Return the driver state of a network with these VNIs."""
    return Driver(Name=driver, Options={**options, VNI_OPTION: ",".join(map(str, vnis))})
