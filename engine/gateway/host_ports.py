"""Reserve host ports 80 and 443 while any route has a host name."""

from __future__ import annotations

from engine.overlay.env import OverlayEnv
from engine.overlay.ingress import release_port, reserve_port
from skep.api.errors import Forbidden, SkepError
from skep.api.types.gateway import HTTP_PORT, HTTPS_PORT


class HostNamePorts:
    """The host ports on which the gateway serves host names.

    reserved: the ports that are currently reserved.
    problems: one message for each port that could not be reserved.
    """

    def __init__(self, env: OverlayEnv) -> None:
        self._env = env
        self.reserved: list[int] = []
        self.problems: list[str] = []

    def reserve(self) -> None:
        """Reserve each port that is free."""
        self.problems = []
        if not self._env.settings.current.iptables:
            self.problems.append("host names are not served: the daemon runs with iptables=false")
            return
        for port in (HTTP_PORT, HTTPS_PORT):
            if port in self.reserved:
                continue
            try:
                reserve_port(self._env, ("tcp", port))
            except Forbidden:
                self.problems.append(
                    f"host names are not served on port {port}: a rootless daemon needs "
                    f"`sysctl net.ipv4.ip_unprivileged_port_start={HTTP_PORT}`"
                )
            except SkepError:
                owner = self._describe_port_owner(port)
                self.problems.append(f"host names are not served on port {port}: {owner} uses it")
            else:
                self.reserved.append(port)

    def release(self) -> None:
        """Release the ports."""
        for port in self.reserved:
            release_port(self._env, ("tcp", port))
        self.reserved, self.problems = [], []

    def _describe_port_owner(self, port: int) -> str:
        for record in self._env.store.all_sandboxes():
            if any(
                (mapping.protocol, mapping.host_port) == ("tcp", port)
                for mapping in record.port_mappings
            ):
                return f"the container {record.container_name}"
        return f"another program (see `ss -ltnp sport = :{port}`)"
