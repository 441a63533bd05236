"""The IPsec keyring of encrypted overlays. It has three keys, so that rotation drops no packets.

    next       nodes can decrypt with it, but do not encrypt with it yet
    current    nodes encrypt with it
    previous   nodes that missed the latest rotation still encrypt with it

A rotation adds a new `next` key, shifts the other keys, and deletes the oldest, so a node that
misses one rotation can still communicate. Keys exist only while there is an encrypted network.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from manager.state.objects.cluster import Cluster, NetworkKey
from manager.state.objects.network import Network
from skep.api.labels.table.networks import OVERLAY_KEY_ROTATION
from skep.process.times import SECOND_NS

KEYRING_SIZE = 3
SECRET_BYTES = 32
ENCRYPTED_OPTION = "encrypted"

_SUBSYSTEM = "ipsec"
_EARLY_ROTATION_NS = 60 * SECOND_NS
NEVER_NS = -1


def is_encrypted(network: Network) -> bool:
    """Return whether traffic between nodes is encrypted on this network."""
    driver = network.spec.DriverConfiguration
    options: Iterable[str] = driver.Options if driver is not None else ()
    return ENCRYPTED_OPTION in options or ENCRYPTED_OPTION in network.driver_state.Options


def get_keyring(cluster: Cluster | None) -> tuple[NetworkKey, ...]:
    """Return the keys, the newest first."""
    keys = cluster.network_keys if cluster is not None else []
    ipsec_keys = (key for key in keys if key.subsystem == _SUBSYSTEM)
    return tuple(sorted(ipsec_keys, key=lambda key: key.clock, reverse=True))


def compute_next_rotation_ns(
    cluster: Cluster, *, is_needed: bool, is_overused: bool = False
) -> int:
    """Return the time of the next key rotation: 0 if it is due now, NEVER_NS if none is needed.

    is_overused: the current key has encrypted so many packets that it must be rotated early, as
    soon as all nodes have had time to receive the next key.
    """
    keys = get_keyring(cluster)
    if not is_needed:
        return 0 if keys else NEVER_NS
    if len(keys) < KEYRING_SIZE:
        return 0
    interval_ns = OVERLAY_KEY_ROTATION.read(cluster.spec.Labels)
    return keys[0].created_ns + (
        min(interval_ns, _EARLY_ROTATION_NS) if is_overused else interval_ns
    )


def rotate_keys(
    cluster: Cluster, now_ns: int, secrets: Sequence[bytes], *, is_needed: bool
) -> Cluster:
    """Return the cluster with its keys rotated.

    Without an encrypted network, all keys are deleted. Otherwise the keyring gets one new key from
    `secrets`, or three if it was empty. Each key has a unique, increasing Lamport `clock`.
    """
    if not is_needed:
        return replace(cluster, network_keys=[])
    keys = [*get_keyring(cluster)]
    clock = cluster.network_key_clock
    for secret in secrets[: max(KEYRING_SIZE - len(keys), 1)]:
        clock += 1
        key = NetworkKey(subsystem=_SUBSYSTEM, key=secret, clock=clock, created_ns=now_ns)
        keys.insert(0, key)
    return replace(cluster, network_keys=keys[:KEYRING_SIZE], network_key_clock=clock)
