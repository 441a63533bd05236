"""Messages about broken network paths between nodes, shared by `skep status` and `skep doctor`."""

from __future__ import annotations

from typing import Final

from skep.api.types.node_health import BrokenPath, PathFault

REASON_BY_FAULT: Final = {
    PathFault.SILENT: "path-silent",
    PathFault.BLOCKED: "path-blocked",
    PathFault.LOSES_LARGE_PACKETS: "path-mtu",
    PathFault.LOSSY: "path-lossy",
}
"""Maps each fault to the `Reason` code that its finding reports."""


def describe_remedy(path: BrokenPath) -> str:
    """Describe a network path's fault and how to fix it."""
    port = f"UDP port {path.port}"
    if path.is_encrypted:
        port = f"ESP (IP protocol 50), which encrypted networks need beside {port},"
    match path.fault:
        case PathFault.SILENT:
            return (
                "nothing answers: check that the machines are up and have these addresses, and "
                f"open {port} in both directions"
            )
        case PathFault.BLOCKED:
            return f"the machines answer, but their tunnel does not: open {port} in both directions"
        case PathFault.LOSSY:
            return (
                "their tunnel loses many packets: check the links in between for errors and "
                f"overload, and the firewalls for a rate limit on UDP port {path.port}"
            )
        case PathFault.LOSES_LARGE_PACKETS:
            size = f"packets above {path.mtu_bytes} bytes" if path.mtu_bytes else "large packets"
            return (
                f"{size} to UDP port {path.port} are lost: raise the MTU of the links in between, "
                "or create the networks again with a lower com.docker.network.driver.mtu"
            )
