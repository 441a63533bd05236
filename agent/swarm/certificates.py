"""The node's certificate: obtained with a token, renewed in time, stored on disk.

Changes are written to disk before they take effect. While the local manager has keys, the private
key is encrypted with one of them, so that nobody can impersonate the node with a locked manager's
disk.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import TypeVar

import structlog
from cryptography import x509
from msgspec.structs import replace

from agent.ports.ca import CaClient, IssuedCertificate
from agent.ports.certificate_store import NodeCertificateStore
from agent.ports.certificates import ManagerAddresses
from agent.ports.random_source import RandomSource
from api.errors import Internal, SkepError, Unavailable
from api.types.nodes import NodeRole, TLSInfo
from pki.certificates import (
    CertificateRole,
    Identity,
    find_issuer,
    identity_of,
    load_certificate,
    load_chain,
    new_csr,
    to_pem,
)
from pki.channels import Credentials
from pki.errors import BadCertificate, UnusableKey
from pki.keyring import KEY_FILE, unwrap
from pki.keys import key_from_pem, key_to_pem, new_key
from pki.renewal import renewal_time
from pki.tls_info import tls_info
from pki.tokens import parse_join_token, parse_unlock_key
from process.backoff import Backoff
from process.clock import Clock
from process.notifier import Notifier
from process.tasks import wait_first

log = structlog.get_logger(__name__)

T = TypeVar("T")

_ROLES = {CertificateRole.MANAGER: NodeRole.MANAGER, CertificateRole.WORKER: NodeRole.WORKER}
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_BACKOFF = Backoff(first_s=0.5, longest_s=30.0)
# The wall clock may jump, so check it regularly instead of sleeping until a time.
_LOOK_S = 30.0
# How often to check whether the manager has created the keys that encrypt the node's key.
_SEAL_RETRY_S = 2.0


class NodeCertificates:
    """Fulfils `Certificates`.

    `ask_unlock_key` requests the cluster's unlock key from the local manager, once it serves.
    """

    def __init__(
        self,
        store: NodeCertificateStore,
        authority: CaClient,
        ask_unlock_key: Callable[[], Awaitable[str]],
        clock: Clock,
        chance: RandomSource,
    ) -> None:
        self._store = store
        self._authority = authority
        self._ask_unlock_key = ask_unlock_key
        self._clock = clock
        self._chance = chance
        self._shown: _Shown | None = None
        self._credentials: Credentials | None = None
        self._passphrase: bytes | None = None
        self._signal = Notifier()
        self._wanted = asyncio.Event()
        self._writing = asyncio.Lock()

    @property
    def node_id(self) -> str:
        """The node's id; "" without a certificate."""
        return "" if self._shown is None else self._shown.identity.node_id

    @property
    def role(self) -> NodeRole | None:
        """The role in the certificate, which is known even while the key is locked."""
        return None if self._shown is None else _ROLES[self._shown.identity.role]

    @property
    def credentials(self) -> Credentials | None:
        """The node's credentials; None while there is no certificate or its key is locked."""
        return self._credentials

    @property
    def expiry_s(self) -> float:
        """The certificate's expiry in seconds since the epoch; 0 without one."""
        return 0.0 if self._shown is None else self._shown.last.timestamp()

    @property
    def is_expired(self) -> bool:
        """Whether the certificate has expired."""
        return self._shown is not None and self._now() > self._shown.last

    def tls_info(self) -> TLSInfo:
        """Return the trusted roots, and the issuer of the node's certificate."""
        if self._shown is None:
            return TLSInfo()
        roots = self._shown.roots
        # After a cancelled rotation, the chain still contains the root that is no longer trusted.
        known = [*load_chain(roots), *load_chain(self._shown.chain)[1:]]
        issuer = find_issuer(self._shown.leaf, known)
        told = TLSInfo() if issuer is None else tls_info(to_pem(issuer))
        return replace(told, TrustRoot=roots.decode())

    async def load(self) -> None:
        """Read the certificate from disk. Errors: Internal if it is damaged."""
        try:
            await self._load()
        except (BadCertificate, UnusableKey) as cause:
            raise Internal(
                f"this node's certificate is damaged ({cause.message}): let the node leave the "
                "swarm (docker swarm leave --force) and join again"
            ) from cause

    async def unlock(self, unlock_key: str) -> None:
        """Open the key of a locked manager. Errors: InvalidUnlockKey."""
        keys = await self._store.read_manager_keys()
        if keys is not None:
            kek = parse_unlock_key(unlock_key) if keys.is_locked else None
            self._passphrase = unwrap(keys, kek, KEY_FILE).node_key
        await self.load()

    async def join(self, remotes: Sequence[str], token: str, availability: str) -> None:
        """Obtain the node's first certificate from one of these managers.

        Key and request survive a crash, so that a repeated join creates the same node.
        Errors:  MalformedJoinToken, InvalidJoinToken, FingerprintMismatch; Unavailable without an
                 answer.
        """
        pinned = parse_join_token(token)
        key, request = await self._store.load_or_create_join_csr()

        async def ask(address: str) -> IssuedCertificate:
            return await self._authority.admit(address, pinned, request, availability)

        await self._take(await _first(remotes, ask), key)
        log.info("certificate.issued", node_id=self.node_id, role=self.role)

    async def run_renewal(self, managers: ManagerAddresses) -> None:
        """Renew the certificate when it is due or `request_renewal` was called, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._keep_valid(managers), name="certificate.renew")
            group.create_task(self._keep_sealed(), name="certificate.seal")

    def request_renewal(self) -> None:
        """Renew the certificate now, as the managers request."""
        self._wanted.set()

    async def update_roots(self, roots: bytes) -> None:
        """Replace the trusted roots, in PEM, the signing one last.

        If another root signed the node's certificate, it is renewed.
        """
        if self._shown is None or not roots:
            return
        told = load_chain(roots)
        if roots != self._shown.roots:
            async with self._writing:
                await self._store.replace_roots(roots)
                self._show(roots, self._shown.chain)
                if self._credentials is not None:
                    self._credentials = dataclasses.replace(self._credentials, roots=roots)
            self._signal.notify()
        if find_issuer(self._shown.leaf, told[-1:]) is None:
            self.request_renewal()

    async def changed(self) -> None:
        """Wait for the next change of certificate, key or trusted roots."""
        await self._signal.wait()

    async def release(self, forget_manager: Callable[[], Awaitable[None]]) -> None:
        """Store the key without a manager's lock; then let that manager's keys be removed."""
        async with self._writing:
            if self._shown is not None and await self._store.is_key_encrypted():
                if self._passphrase is None:
                    log.warning("certificate.locked", node_id=self.node_id)
                else:
                    await self._store.change_passphrase(self._passphrase, None)
            await forget_manager()
            self._passphrase = None
        self._signal.notify()

    async def _load(self) -> None:
        public = await self._store.read_public()
        if public is None:
            self._shown = self._credentials = None
            return
        self._show(*public)
        if self._passphrase is None:
            keys = await self._store.read_manager_keys()
            if keys is not None and not keys.is_locked:
                self._passphrase = unwrap(keys, None, KEY_FILE).node_key
        is_open = self._passphrase is not None or not await self._store.is_key_encrypted()
        self._credentials = await self._store.load(self._passphrase) if is_open else None
        self._signal.notify()

    async def _keep_valid(self, managers: ManagerAddresses) -> None:
        failures = 0
        while True:
            await self._until_due()
            self._wanted.clear()
            try:
                await self._renew(managers)
            except SkepError as error:
                failures += 1
                wait_s = _BACKOFF.wait_s(failures, self._chance())
                log.warning("certificate.not_renewed", error=error.message, again_in_s=wait_s)
                await self._clock.sleep(wait_s)
                self._wanted.set()
            else:
                failures = 0
                log.info("certificate.renewed", node_id=self.node_id, role=self.role)
                # If clocks differ, a new certificate may already be due for renewal.
                await self._look_again()

    async def _until_due(self) -> None:
        while not self._is_due():
            await self._look_again()

    async def _look_again(self) -> None:
        """Wait for a while, or until a renewal is requested."""
        await wait_first(self._wanted.wait(), self._clock.sleep(_LOOK_S))

    def _is_due(self) -> bool:
        if self._shown is None or self._credentials is None:
            return False
        return self._wanted.is_set() or self._now() >= self._shown.due

    async def _renew(self, managers: ManagerAddresses) -> None:
        mine = self._credentials
        assert mine is not None
        private = new_key()
        request = new_csr(private)

        async def ask(address: str) -> IssuedCertificate:
            return await self._authority.issue(address, mine, request)

        await self._take(await _first(managers(), ask), key_to_pem(private))

    async def _take(self, answer: IssuedCertificate, key: bytes) -> None:
        """Check a certificate, store it, and use it. Errors: BadCertificate."""
        leaf = load_certificate(answer.chain)
        if leaf.public_key() != key_from_pem(key).public_key():
            raise BadCertificate("the received certificate is for another key")
        if find_issuer(leaf, load_chain(answer.roots)) is None:
            raise BadCertificate(
                "the received certificate is signed by none of the cluster's roots"
            )
        if self.node_id and identity_of(leaf).node_id != self.node_id:
            raise BadCertificate("the received certificate is for another node")
        credentials = Credentials(answer.roots, answer.chain, key)
        is_manager = identity_of(leaf).role is CertificateRole.MANAGER
        async with self._writing:
            # A worker has no manager that could provide the passphrase after a crash.
            await self._store.replace(credentials, self._passphrase if is_manager else None)
            self._show(answer.roots, answer.chain)
            self._credentials = credentials
        self._signal.notify()

    async def _keep_sealed(self) -> None:
        """Encrypt the key once the local manager has keys; decrypt it when the manager opens."""
        while True:
            seen, passphrase = self._credentials, self._passphrase
            try:
                is_settled = await self._is_seal_settled()
            except SkepError as error:
                log.debug("certificate.not_settled", error=error.message)
                is_settled = False
            if not is_settled:
                await self._clock.sleep(_SEAL_RETRY_S)
                continue
            while self._credentials is seen and self._passphrase is passphrase:
                await self.changed()

    async def _is_seal_settled(self) -> bool:
        """Return whether the key is available, and encrypted if the local manager has keys."""
        if self.role is not NodeRole.MANAGER:
            return True
        if self._credentials is not None and await self._store.is_key_encrypted():
            return True
        keys = await self._store.read_manager_keys()
        if keys is None:
            return False
        kek = parse_unlock_key(await self._ask_unlock_key()) if keys.is_locked else None
        async with self._writing:
            if await self._store.read_manager_keys() != keys:
                return False
            self._passphrase = unwrap(keys, kek, KEY_FILE).node_key
            if self._credentials is not None:
                await self._store.change_passphrase(None, self._passphrase)
                return True
        await self.load()
        return self._credentials is not None

    def _show(self, roots: bytes, chain: bytes) -> None:
        self._shown = _shown(roots, chain, self._chance())

    def _now(self) -> datetime:
        return _EPOCH + timedelta(microseconds=self._clock.now_ns() // 1000)


@dataclasses.dataclass(frozen=True, slots=True)
class _Shown:
    """The certificate's readable parts; `due` is the time to renew it."""

    roots: bytes
    chain: bytes
    leaf: x509.Certificate
    identity: Identity
    last: datetime
    due: datetime


def _shown(roots: bytes, chain: bytes, chance: float) -> _Shown:
    leaf = load_certificate(chain)
    first, last = leaf.not_valid_before_utc, leaf.not_valid_after_utc
    return _Shown(roots, chain, leaf, identity_of(leaf), last, renewal_time(first, last, chance))


async def _first(addresses: Sequence[str], ask: Callable[[str], Awaitable[T]]) -> T:
    """Return the first answer. Errors: the first refusal, else Unavailable."""
    refusal: SkepError | None = None
    for address in addresses:
        try:
            return await ask(address)
        except SkepError as error:
            if refusal is None or isinstance(refusal, Unavailable):
                refusal = error
    raise refusal or Unavailable("no manager's address is known")
