"""Keep packets for WireGuard's addresses from leaving by any other route. All functions block.

Each of the two guards is enough by itself, and both outlive the interface and the daemon:

    ip route add unreachable 251.0.0.0/12
    ip rule add to 251.0.0.0/12 lookup main suppress_prefixlength 11 priority 251
    ip rule add to 251.0.0.0/12 unreachable priority 252

The rules survive `ip route flush`, and come before those of a VPN that takes all traffic.
Source:  linux/rtnetlink.h, linux/fib_rules.h.
"""

from __future__ import annotations

import errno
import socket
from typing import Final

from engine.networks.adapters import netlink
from engine.networks.adapters.netlink_attributes import pack_attribute, pack_u32
from engine.networks.adapters.netlink_socket import NetlinkError, NetlinkMessage, NetlinkSocket
from skep.api.types.networking.wireguard import WIREGUARD_BLOCK

_CREATE, _DELETE = 0x605, 0x5  # NLM_F_REQUEST, NLM_F_ACK; NLM_F_EXCL, NLM_F_CREATE
_TABLE_MAIN, _TYPE_UNREACHABLE, _RULE_TO_TABLE = 254, 7, 1
# systemd-networkd deletes the routes and rules of other programs, unless they have this protocol.
_PROTOCOL_KERNEL = 2
_DESTINATION, _FRA_PRIORITY, _FRA_SUPPRESS_PREFIXLEN, _FRA_PROTOCOL = 1, 6, 14, 21
_RULE_PRIORITY: Final = 251
_NO_RULES: Final = errno.EOPNOTSUPP  # a kernel without policy routing


def add_guards(connection: NetlinkSocket) -> bool:
    """Add the route and the rules; return whether any was missing. Errors: OSError."""
    was_missing = False
    for kind, body in ((netlink.NEW_ROUTE, _ROUTE), *((netlink.NEW_RULE, r) for r in _RULES)):
        try:
            connection.send(NetlinkMessage(kind, _CREATE, body))
            was_missing = True
        except NetlinkError as error:
            if error.errno not in (errno.EEXIST, _NO_RULES):
                raise
    return was_missing


def remove_guards(connection: NetlinkSocket) -> None:
    """Remove the route and the rules, if they exist. Errors: OSError."""
    connection.send(
        *(NetlinkMessage(netlink.DELETE_RULE, _DELETE, rule) for rule in _RULES),
        NetlinkMessage(netlink.DELETE_ROUTE, _DELETE, _ROUTE),
        ignore=(errno.ENOENT, errno.ESRCH, _NO_RULES),
    )


def _pack_block(table: int, protocol: int, kind: int) -> bytes:
    prefix = WIREGUARD_BLOCK.prefixlen
    header = netlink.RTMSG.pack(socket.AF_INET, prefix, 0, 0, table, protocol, 0, kind, 0)
    return header + pack_attribute(_DESTINATION, WIREGUARD_BLOCK.network_address.packed)


def _pack_rule(priority: int, table: int, action: int) -> bytes:
    return (
        _pack_block(table, 0, action)
        + pack_attribute(_FRA_PRIORITY, pack_u32(priority))
        + pack_attribute(_FRA_PROTOCOL, bytes([_PROTOCOL_KERNEL]))
    )


_ROUTE: Final = _pack_block(_TABLE_MAIN, _PROTOCOL_KERNEL, _TYPE_UNREACHABLE)
_RULES: Final = (
    _pack_rule(_RULE_PRIORITY, _TABLE_MAIN, _RULE_TO_TABLE)
    + pack_attribute(_FRA_SUPPRESS_PREFIXLEN, pack_u32(WIREGUARD_BLOCK.prefixlen - 1)),
    _pack_rule(_RULE_PRIORITY + 1, 0, _TYPE_UNREACHABLE),
)
