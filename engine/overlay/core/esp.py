"""Encrypted overlay networks: the IPsec ESP associations between this node and its peers.

The VXLAN packets of encrypted networks are encrypted between nodes with AES-256-GCM in transport
mode. Each direction between two nodes has its own key, derived from a cluster-wide key and both
addresses, so no two associations can reuse a nonce. The SPI comes from the same derivation, so an
XFRM state with the expected SPI is known to have the right key.

The kernel's IPsec framework (XFRM) stores the associations as states and policies:

    states    (from, to, SPI) -> key     inbound: one per key; outbound: the current key only
    policies  (from, to, UDP port) -> SPI    selects the state for marked packets

Outgoing VXLAN packets carry a packet mark that the policies match. Marked packets without a policy
are dropped, and so are packets that arrive unencrypted.

Flushing the host's ruleset must not expose a network, so the network's own namespace also has an
nftables table. It marks frames that are sent to a tunnel, and drops frames that are received from
a tunnel unless the host has tagged them as decrypted. Without the host's tables, the node therefore
fails closed: it still encrypts outgoing traffic, and accepts no incoming traffic.
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import TypeAlias

from engine.networks.core.nft_batch import BRIDGE, replace_table_script
from skep.api.addresses import get_ip_version
from skep.api.types.networking.overlay import OverlayKey

REQUEST_ID = 0x5CE9
"""The XFRM reqid that distinguishes our states and policies from those of other programs."""
MARK = 0x1000
"""The packet mark bit that our policies match."""
NAMESPACE_TABLE = "skep-encrypted"
"""The table in the namespace of an encrypted network."""
OVERHEAD_BYTES = 34
"""Bytes that ESP adds: header, IV, trailer without padding, and a 16-byte ICV."""

REKEY_PACKETS = 1 << 31
"""Rotate the key after a state has sent this many packets: half of the sequence number space."""

# The tag of decrypted packets. It is stored in the packet priority (a tc class), because the kernel
# clears marks and IPsec information when a packet enters another namespace.
_DECRYPTED = REQUEST_ID << 16 | 1

_AES_KEY_BYTES, _SALT_BYTES, _SPI_BYTES = 32, 4, 4
# RFC 4303: 0 to 255 are reserved.
_FIRST_SPI = 256

StateKey: TypeAlias = tuple[str, str, int]  # source address, destination address, SPI
TunnelPath: TypeAlias = tuple[str, str, int]  # local address, peer address, UDP port


@dataclass(frozen=True, slots=True)
class XfrmConfig:
    """A set of XFRM states and policies, either desired or read from the kernel.

    The key material of each state is the AES key followed by the salt (RFC 4106).
    """

    states: Mapping[StateKey, bytes] = field(default_factory=dict, repr=False)
    policies: Mapping[TunnelPath, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class XfrmConfigChange:
    """The changes from one set of associations to another, in the order to apply them.

    A state is created before a policy needs it, and deleted after the last policy that used it.
    """

    states: Mapping[StateKey, bytes] = field(default_factory=dict, repr=False)
    policies: Mapping[TunnelPath, int] = field(default_factory=dict)
    removed_policies: tuple[TunnelPath, ...] = ()
    removed_states: tuple[StateKey, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.states or self.policies or self.removed_policies or self.removed_states)


def derive_associations(paths: Iterable[TunnelPath], keys: Iterable[OverlayKey]) -> XfrmConfig:
    """Return the associations for these paths (local address, peer address, UDP port).

    If two peers derive the same SPI for this node (a 32-bit collision), the second peer's packets
    are dropped until the next key rotation.
    """
    newest_first = sorted(keys, key=lambda key: key.clock, reverse=True)
    states: dict[StateKey, bytes] = {}
    policies: dict[TunnelPath, int] = {}
    inbound: set[tuple[str, int]] = set()
    for local, peer, port in sorted(set(paths)):
        if local == peer or not newest_first or get_ip_version(local) != get_ip_version(peer):
            continue
        for key in newest_first:
            spi, key_material = _derive_spi_and_key(key, peer, local)
            if (local, spi) not in inbound:
                inbound.add((local, spi))
                states[peer, local, spi] = key_material
        spi, key_material = _derive_spi_and_key(select_sending_key(newest_first), local, peer)
        states[local, peer, spi] = key_material
        policies[local, peer, port] = spi
    return XfrmConfig(states, policies)


def select_sending_key(newest_first: list[OverlayKey]) -> OverlayKey:
    """Return the second newest key: some nodes may not have received the newest one yet."""
    return newest_first[1] if len(newest_first) > 1 else newest_first[0]


def diff_associations(current: XfrmConfig, desired: XfrmConfig) -> XfrmConfigChange:
    """Return the changes that turn the current associations into the desired ones."""
    return XfrmConfigChange(
        states={key: value for key, value in desired.states.items() if key not in current.states},
        policies={
            path: spi for path, spi in desired.policies.items() if current.policies.get(path) != spi
        },
        removed_policies=tuple(path for path in current.policies if path not in desired.policies),
        removed_states=tuple(key for key in current.states if key not in desired.states),
    )


def encryption_filter_script(table: str, vnis: Iterable[int], ports: Iterable[int]) -> str:
    """Return the nft script that drops unencrypted packets of these VXLAN tunnels.

    The chains, in the order in which a packet traverses them:

        sending   marks the kernel's tunnel packets, so that they match their policy; drops VXLAN
                  packets that are sent from a userspace socket
        leaving   drops packets without a policy, and ICMP errors about tunnel packets: a node that
                  lacks the tunnel would quote decrypted data in them
        arriving  drops packets that were not decrypted by one of our associations
    """
    packets = f"udp dport {{ {_join(ports)} }} @th,96,24 @vnis"
    content = f"""
set vnis {{ typeof @th,96,24; elements = {{ {_join(vnis)} }} }}
chain sending {{
    type route hook output priority mangle; policy accept;
    {packets} meta skuid 0-4294967295 drop
    {packets} meta mark set meta mark | {MARK}
}}
chain leaving {{
    type filter hook postrouting priority filter; policy accept;
    {packets} rt ipsec missing drop
    icmp type destination-unreachable @th,240,16 {{ {_join(ports)} }} @th,320,24 @vnis drop
    icmpv6 type destination-unreachable @th,400,16 {{ {_join(ports)} }} @th,480,24 @vnis drop
}}
chain arrived {{
    ipsec in reqid {REQUEST_ID} return
    drop
}}
chain arriving {{
    type filter hook input priority filter - 1; policy accept;
    {packets} jump arrived
}}
"""
    return replace_table_script(table, content)


def decrypted_tag_script(table: str) -> str:
    """Return the nft script for the host table that tags packets decrypted by our XFRM states.

    The rule needs its own table because release 0.3.0 replaces the filter table. A downgrade would
    otherwise remove the rule, and running containers would lose their incoming traffic.
    """
    content = f"""
chain arriving {{
    type filter hook input priority filter; policy accept;
    meta l4proto udp ipsec in reqid {REQUEST_ID} meta priority set {_DECRYPTED}
}}
"""
    return replace_table_script(table, content)


def namespace_filter_script() -> str:
    """Return the nft script that creates the table in an encrypted network's namespace.

    A tunnel answers ARP and NDP requests itself. Its replies are accepted by their packet type
    `host`, which never occurs on frames from another machine to a container.
    """
    content = f"""
chain leaving {{
    type filter hook postrouting priority 0; policy accept;
    oifname "vx*" meta mark set {MARK}
}}
chain arriving {{
    type filter hook prerouting priority -10; policy accept;
    meta priority {_DECRYPTED} accept
    iifname != "vx*" accept
    meta pkttype host ether type arp accept
    meta pkttype host icmpv6 type nd-neighbor-advert accept
    counter drop
}}
"""
    return replace_table_script(NAMESPACE_TABLE, content, family=BRIDGE)


def _derive_spi_and_key(key: OverlayKey, source: str, destination: str) -> tuple[int, bytes]:
    """Return the SPI and the key for packets from `source` to `destination`.

    Source:  HKDF-Expand of RFC 5869 with SHA-256; no Extract step, as the key is already random.
    """
    info = f"skep esp {ip_address(source)} {ip_address(destination)} {key.clock}".encode()
    first = hmac.digest(key.secret, info + b"\x01", hashlib.sha256)
    second = hmac.digest(key.secret, first + info + b"\x02", hashlib.sha256)
    material = (first + second)[: _SPI_BYTES + _AES_KEY_BYTES + _SALT_BYTES]
    spi = int.from_bytes(material[:_SPI_BYTES])
    return max(spi, _FIRST_SPI), material[_SPI_BYTES:]


def _join(numbers: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(set(numbers))))
