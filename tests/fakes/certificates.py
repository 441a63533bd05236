"""Fake node certificates whose role a test controls."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from agent.swarm.ports.certificates import ManagerAddresses
from skep.api.errors import SkepError
from skep.api.swarm_errors import InvalidUnlockKey
from skep.api.types.nodes import NodeRole, TLSInfo
from skep.pki.channels import Credentials
from skep.process.notifier import Notifier


class FakeCertificates:
    """Implements `Certificates`.

    `on_disk` is the role that `load` finds. `granted` lists the roles or errors of the next joins
    and renewals; the last entry repeats.
    """

    def __init__(
        self, on_disk: NodeRole | None = None, granted: NodeRole | SkepError = NodeRole.WORKER
    ) -> None:
        self.on_disk = on_disk
        self.granted: list[NodeRole | SkepError] = [granted]
        self.role: NodeRole | None = None
        self.credentials: Credentials | None = None
        self.is_expired = False
        self.expiry_s = 0.0
        self.renewal_error: SkepError | None = None
        self.is_locked = False
        self.requests: list[tuple[tuple[str, ...], str, str]] = []
        self.roots = self.saved_roots = b""
        self.is_disk_full = False
        self.released = 0
        self._number = 0
        self._renewal_requested = Notifier()
        self._changed = Notifier()

    @property
    def node_id(self) -> str:
        """The node's id."""
        return "" if self.role is None else "self"

    def tls_info(self) -> TLSInfo:
        """Return the trusted roots."""
        return TLSInfo(TrustRoot=self.roots.decode())

    async def load(self) -> None:
        """Install the certificate that is on disk, if any."""
        if self.on_disk is not None:
            self.install(self.on_disk)

    async def unlock(self, unlock_key: str) -> None:
        """Unlock the key; only "right" is accepted."""
        if unlock_key != "right":
            raise InvalidUnlockKey
        self.is_locked = False
        assert self.role is not None
        self.install(self.role)

    async def join(self, remotes: Sequence[str], token: str, availability: str) -> None:
        """Record the request, and install the next granted certificate."""
        self.requests.append((tuple(remotes), token, availability))
        self._grant()

    async def run_renewal(self, managers: ManagerAddresses) -> None:
        """Renew on every request."""
        while True:
            await self._renewal_requested.wait()
            self.requests.append((tuple(managers()), "", ""))
            self._grant()

    def request_renewal(self) -> None:
        """Renew now."""
        self._renewal_requested.notify()

    async def update_roots(self, roots: bytes) -> None:
        """Record the roots."""
        self.roots = roots

    async def save_roots(self) -> bool:
        """Copy the roots to `saved_roots`, unless the disk is full."""
        if not self.is_disk_full:
            self.saved_roots = self.roots
        return self.saved_roots == self.roots

    async def changed(self) -> None:
        """Wait for the next certificate."""
        await self._changed.wait()

    async def decrypt_key(self, delete_manager_keys: Callable[[], Awaitable[None]]) -> None:
        """Count the call, and delete the manager's keys."""
        self.released += 1
        await delete_manager_keys()

    def install(self, role: NodeRole) -> None:
        """Replace the certificate by one with this role."""
        self._number += 1
        self.role = role
        if not self.is_locked:
            self.credentials = Credentials(b"roots", b"chain %d" % self._number, b"key")
        self._changed.notify()

    def _grant(self) -> None:
        granted = self.granted.pop(0) if len(self.granted) > 1 else self.granted[0]
        if isinstance(granted, SkepError):
            raise granted
        self.install(granted)
