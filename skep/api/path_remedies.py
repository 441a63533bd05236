"""Messages about broken network paths between nodes, shared by `skep status` and `skep doctor`."""

from __future__ import annotations

from typing import Final

from skep.api.types.monitoring.node_health import BrokenPath, PathFault

REASON_BY_FAULT: Final = {
    PathFault.SILENT: "path-silent",
    PathFault.BLOCKED: "path-blocked",
    PathFault.LOSES_LARGE_PACKETS: "path-mtu",
    PathFault.LOSSY: "path-lossy",
}
"""Maps each fault to the `Reason` code that its finding reports."""

# The IP header, the UDP header, and WireGuard's header and authentication tag.
_WIREGUARD_IPV4_BYTES, _WIREGUARD_IPV6_BYTES = 60, 80


def describe_remedy(path: BrokenPath) -> str:
    """Describe a network path's fault and how to fix it."""
    port = f"UDP port {path.port}"
    if path.is_wireguard:
        port = f"WireGuard's {port}"
    elif path.is_encrypted:
        port = f"ESP (IP protocol 50), which encrypted networks need beside {port},"
    opening = f"open {port} in both directions"
    if path.is_wireguard:
        opening = f"open {port} on one of them, or on a relay that both reach"
    match path.fault:
        case PathFault.SILENT:
            check = "check that the machines are up and have these addresses"
            return f"nothing answers: {check}, and {opening}"
        case PathFault.BLOCKED:
            return f"the machines answer, but their tunnel does not: {opening}"
        case PathFault.LOSSY:
            return (
                "their tunnel loses many packets: check the links in between for errors and "
                f"overload, and the firewalls for a rate limit on UDP port {path.port}"
            )
        case PathFault.LOSES_LARGE_PACKETS:
            limit_bytes = path.mtu_bytes + _get_wireguard_overhead_bytes(path)
            size = f"packets above {limit_bytes} bytes" if path.mtu_bytes else "large packets"
            return (
                f"{size} to UDP port {path.port} are lost: raise the MTU of the links in between, "
                "or create the networks again with a lower com.docker.network.driver.mtu"
            )


def _get_wireguard_overhead_bytes(path: BrokenPath) -> int:
    if not path.is_wireguard:
        return 0
    return _WIREGUARD_IPV6_BYTES if ":" in path.address else _WIREGUARD_IPV4_BYTES
