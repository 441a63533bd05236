"""A manager's process that runs on a host without a daemon."""

from __future__ import annotations

from collections.abc import Sequence

from tests.integration.cluster.host import Host
from tests.integration.managers.process import ManagerProcess


class ManagerOnHost(ManagerProcess):
    """A manager in the network of a host that has no daemon."""

    host: Host

    @property
    def address(self) -> str:
        """The address that agents connect to."""
        return f"{self.host.address}:2377"

    def _command(self, flags: Sequence[str]) -> list[str]:
        netns = f"/run/netns/{self.host.network.namespace(self.host.number)}"
        return ["nsenter", f"--net={netns}", *super()._command(flags)]
