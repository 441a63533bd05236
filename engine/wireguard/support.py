"""Check whether this machine can run WireGuard. All functions block.

Source:  linux/genetlink.h.
"""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Final

from engine.networks.adapters.netlink_attributes import pack_attribute, pack_string
from engine.networks.adapters.netlink_socket import NetlinkMessage, NetlinkSocket
from engine.wireguard.tools import find_wg
from engine.wireguard.userspace import find_wireguard_go
from skep.api.errors import Unsupported

_NETLINK_GENERIC, _GENL_ID_CTRL, _CTRL_ATTR_FAMILY_NAME = 16, 16, 2
_GET_FAMILY: Final = bytes([3, 1, 0, 0])  # struct genlmsghdr
_REQUEST_AND_ACK: Final = 0x5
_TUN_DEVICE: Final = Path("/dev/net/tun")


def check_programs() -> None:
    """Raise Unsupported, with the remedy, unless the node can create an interface."""
    find_wg()
    if has_kernel_module():
        return
    find_wireguard_go()
    if not _TUN_DEVICE.exists():
        raise Unsupported(
            f"the kernel lacks WireGuard, and wireguard-go needs {_TUN_DEVICE}: "
            "load the module wireguard or tun"
        )


def has_kernel_module() -> bool:
    """Ask for WireGuard's netlink family, which makes the kernel load the module if it has one."""
    body = _GET_FAMILY + pack_attribute(_CTRL_ATTR_FAMILY_NAME, pack_string("wireguard"))
    try:
        with closing(NetlinkSocket(_NETLINK_GENERIC)) as connection:
            connection.send(NetlinkMessage(_GENL_ID_CTRL, _REQUEST_AND_ACK, body))
    except OSError:
        return False
    return True
