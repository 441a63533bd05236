"""The node's WireGuard, as the rest of the daemon uses it."""

from __future__ import annotations

import asyncio
import shutil

from engine.adapters.network.host_links import translate_errors
from engine.settings import LiveSettings
from engine.wireguard.keys import KeyFiles, PublicKeys
from skep.api.errors import Unsupported
from skep.api.types.node_health import NodeProblem
from skep.api.types.wireguard import WireGuardConfig, WireGuardPeerStatus
from skep.process.notifier import Notifier
from skep.process.tasks import finish_in_thread


class WireGuard:
    """One node's keys and interface. It does no work until a method is called.

    `changed` is notified after each change of `keys`, `config`, `mtu`, the peers' statuses or the
    problems. All errors are `SkepError`s.
    """

    def __init__(self, settings: LiveSettings) -> None:
        self.changed = Notifier()
        self.keys = PublicKeys()
        self.config: WireGuardConfig | None = None  # the last one, also of the previous daemon
        self._settings = settings
        self._directory = settings.current.data_root / "wireguard"
        self._key_files = KeyFiles(self._directory)
        self._lock = asyncio.Lock()

    @property
    def mtu(self) -> int:
        """The size of the largest packet that fits the paths to all peers; 0 while it is off."""
        return 0

    @property
    def implementation(self) -> str:
        """Either "kernel" or "wireguard-go"; "" without an interface."""
        return ""

    async def check_support(self) -> None:
        """Check that this node could create an interface, and change nothing.

        Errors:  Unsupported, with the remedy.
        """
        self._check_support()

    def list_peers(self) -> tuple[WireGuardPeerStatus, ...]:
        """Return the status of each peer. A peer is unreachable until it has answered."""
        return ()

    def list_problems(self) -> list[NodeProblem]:
        """Return the current problems, without any I/O."""
        return []

    async def load_keys(self) -> PublicKeys:
        """Return the public keys; the first call creates the node's key.

        Errors:  Unsupported if this node cannot use WireGuard, with the remedy.
        """
        self._check_support()
        async with self._lock:
            with translate_errors("load the WireGuard key"):
                self.keys = await finish_in_thread(self._key_files.load)
        self.changed.notify()
        return self.keys

    async def prepare_next_key(self) -> PublicKeys:
        """Create the next key, unless it exists. It survives a restart."""
        self._check_support()
        async with self._lock:
            with translate_errors("create the next WireGuard key"):
                self.keys = await finish_in_thread(self._key_files.prepare_next)
        self.changed.notify()
        return self.keys

    async def commit_next_key(self, public_key: str) -> PublicKeys:
        """Start to use the next key, which all peers must have. Idempotent.

        Errors:  Conflict if `public_key` is neither the next key nor the current one.
        """
        self._check_support()
        async with self._lock:
            with translate_errors("replace the WireGuard key"):
                self.keys = await finish_in_thread(self._key_files.commit_next, public_key)
        self.changed.notify()
        return self.keys

    async def apply(self, config: WireGuardConfig) -> None:
        """Save a configuration, and return when the interface is up and has exactly these peers.

        After an error the configuration stays in force, and the keeper keeps trying.
        """
        self._check_support()
        raise Unsupported("this version cannot create a WireGuard interface")

    async def remove(self) -> None:
        """Remove the interface with its routes and rules, the configuration and the keys."""
        async with self._lock:
            await finish_in_thread(shutil.rmtree, self._directory, ignore_errors=True)
            self.keys, self.config = PublicKeys(), None
        self.changed.notify()

    def _check_support(self) -> None:
        if self._settings.current.is_rootless:
            raise Unsupported(
                "a rootless daemon cannot create a WireGuard interface on the host: "
                "run this node's daemon as root"
            )
