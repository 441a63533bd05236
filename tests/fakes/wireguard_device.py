"""A WireGuard interface in memory, for the agent's tests."""

from __future__ import annotations

import base64
import secrets

from agent.wireguard.sync import WireGuardSync
from engine.wireguard.keys import PublicKeys
from skep.api.errors import SkepError
from skep.api.types.networking.wireguard import WireGuardConfig, WireGuardPeerStatus, WireGuardRoute
from skep.process.clock import Clock
from skep.process.notifier import Notifier


def new_key() -> str:
    return base64.b64encode(secrets.token_bytes(32)).decode()


class FakeWireGuardDevice:
    """Reaches every peer directly, except those in `blocked`. `traffic` is what overlays follow."""

    def __init__(self) -> None:
        self.changed = Notifier()
        self.keys = PublicKeys()
        self.config: WireGuardConfig | None = None
        self.traffic: WireGuardConfig | None = None
        self.implementation = ""
        self.mtu = 0
        self.error: SkepError | None = None
        self.blocked: set[str] = set()

    def list_peers(self):
        routes = {False: WireGuardRoute.DIRECT, True: WireGuardRoute.UNREACHABLE}
        return tuple(
            WireGuardPeerStatus(NodeID=peer.NodeID, Route=routes[peer.NodeID in self.blocked])
            for peer in (self.config.Peers if self.config and self.implementation else ())
        )

    def list_problems(self):
        return []

    def block(self, *node_ids: str) -> None:
        self.blocked = set(node_ids)
        self.changed.notify()

    async def load_keys(self):
        return self._set_keys(self.keys.current or new_key(), self.keys.next)

    async def prepare_next_key(self):
        return self._set_keys(self.keys.current, self.keys.next or new_key())

    async def commit_next_key(self, public_key):
        assert public_key == self.keys.next
        return self._set_keys(public_key, "")

    async def apply(self, config):
        self.config = config
        if self.error is not None:
            raise self.error
        self.implementation = "kernel"
        await self.load_keys()

    async def remove(self):
        assert self.traffic is None, "the traffic must leave the interface first"
        self.config, self.implementation = None, ""
        self._set_keys("", "")

    async def set_traffic(self, config):
        self.traffic = config

    def _set_keys(self, current: str, next_key: str) -> PublicKeys:
        self.keys = PublicKeys(current, next_key)
        self.changed.notify()
        return self.keys


def idle_wireguard(clock: Clock) -> WireGuardSync:
    """Return the WireGuard of a node whose cluster has none."""
    device = FakeWireGuardDevice()
    return WireGuardSync(device, device.set_traffic, clock, lambda: "self")
