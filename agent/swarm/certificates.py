"""Manage the node's TLS certificate: obtain it with a join token, renew it, and store it on disk.

A certificate is written to disk before it takes effect. New roots take effect first, so that a node
with a full disk stops trusting a withdrawn root. On a manager, the private key is encrypted with a
key from the manager's keyring, so that the disk of a locked manager (autolock) cannot be used to
impersonate the node.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from typing import TypeVar

import structlog
from cryptography import x509
from msgspec.structs import replace

from agent.swarm.ports.certificates import (
    CaClient,
    CertificateResponse,
    ManagerAddresses,
    NodeCertificateStore,
)
from skep.api.errors import Internal, SkepError, Unavailable
from skep.api.swarm_errors import AlreadyInSwarm, DamagedState, SwarmLocked
from skep.api.types.nodes import NodeRole, TLSInfo
from skep.pki.certificates import (
    CertificateRole,
    Identity,
    compute_renewal_time,
    find_issuer,
    load_certificate,
    load_chain,
    new_csr,
    parse_identity,
    tls_info,
    to_der,
    to_pem,
)
from skep.pki.channels import Credentials
from skep.pki.errors import BadCertificate, UnusableKey
from skep.pki.keyring import KEY_FILE, DamagedKeys, unwrap
from skep.pki.keys import key_from_pem, key_to_pem, new_key
from skep.pki.tokens import parse_join_token, parse_unlock_key, root_digest
from skep.process.backoff import Backoff, RandomSource
from skep.process.clock import Clock, read_datetime
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

T = TypeVar("T")

_ROLES = {CertificateRole.MANAGER: NodeRole.MANAGER, CertificateRole.WORKER: NodeRole.WORKER}
_BACKOFF = Backoff(initial_s=0.5, max_s=10.0)
# The wall clock may jump, so poll it instead of sleeping until the renewal time.
_POLL_S = 5.0
_MIN_RENEWAL_INTERVAL_S = 30.0
# How often to check whether the manager has created the keys that encrypt the node's key.
_ENCRYPT_RETRY_S = 2.0


class NodeCertificates:
    """Implements `Certificates`.

    `fetch_unlock_key` requests the cluster's unlock key from the local manager.
    """

    def __init__(
        self,
        store: NodeCertificateStore,
        ca: CaClient,
        fetch_unlock_key: Callable[[], Awaitable[str]],
        clock: Clock,
        random: RandomSource,
    ) -> None:
        self._store = store
        self._ca = ca
        self._fetch_unlock_key = fetch_unlock_key
        self._clock = clock
        self._random = random
        self._certificate: _PublicCertificate | None = None
        self._credentials: Credentials | None = None
        self._passphrase: bytes | None = None
        self._changed = Notifier()
        self._renewal_requested = asyncio.Event()
        self._write_lock = asyncio.Lock()
        self._has_unsaved_roots = False
        self.renewal_error: SkepError | None = None

    @property
    def node_id(self) -> str:
        """The node's id; "" without a certificate."""
        return "" if self._certificate is None else self._certificate.identity.node_id

    @property
    def role(self) -> NodeRole | None:
        """The role in the certificate, which is known even while the key is locked."""
        return None if self._certificate is None else _ROLES[self._certificate.identity.role]

    @property
    def credentials(self) -> Credentials | None:
        """The node's credentials; None while there is no certificate or its key is locked."""
        return self._credentials

    @property
    def expiry_s(self) -> float:
        """The certificate's expiry in seconds since the epoch; 0 without one."""
        return 0.0 if self._certificate is None else self._certificate.expiry_s

    @property
    def is_expired(self) -> bool:
        """Whether the certificate has expired."""
        return (
            self._certificate is not None
            and self._clock.now_ns() / 1e9 > self._certificate.expiry_s
        )

    def tls_info(self) -> TLSInfo:
        """Return the trusted roots, and the issuer of the node's certificate."""
        if self._certificate is None:
            return TLSInfo()
        roots = self._certificate.roots
        # After a cancelled rotation, the chain still contains the root that is no longer trusted.
        candidates = [*load_chain(roots), *load_chain(self._certificate.chain)[1:]]
        issuer = find_issuer(self._certificate.leaf, candidates)
        info = TLSInfo() if issuer is None else tls_info(to_pem(issuer))
        return replace(info, TrustRoot=roots.decode())

    async def load(self) -> None:
        """Read the certificate from disk. Errors: DamagedState."""
        try:
            await self._load()
        except (BadCertificate, UnusableKey) as cause:
            raise DamagedState(
                f"this node's key or certificate is damaged, in its folder swarm/certificates "
                f"({cause.message})"
            ) from cause

    async def unlock(self, unlock_key: str) -> None:
        """Decrypt the key of a locked manager. Errors: InvalidUnlockKey."""
        keys = await self._store.read_manager_keys()
        if keys is not None:
            kek = parse_unlock_key(unlock_key) if keys.is_locked else None
            self._passphrase = unwrap(keys, kek, KEY_FILE).node_key
        await self.load()

    async def join(self, remotes: Sequence[str], token: str, availability: str) -> None:
        """Obtain the node's first certificate from one of these managers.

        The key and the CSR are stored on disk, so that a join retried after a crash yields the same
        node id.
        Errors:  MalformedJoinToken, InvalidJoinToken, FingerprintMismatch; Unavailable without a
                 response.
        """
        join_token = parse_join_token(token)
        key, csr = await self._store.load_or_create_join_csr()

        async def call_ca(address: str) -> CertificateResponse:
            return await self._ca.issue_with_token(address, join_token, csr, availability)

        await self._install(await _try_addresses(remotes, call_ca), key)
        log.info("certificate.issued", node_id=self.node_id, role=self.role)

    async def run_renewal(self, managers: ManagerAddresses) -> None:
        """Renew the certificate when it is due or requested, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._renewal_loop(managers), name="certificate.renew")
            group.create_task(self._encryption_loop(), name="certificate.seal")

    async def renew_with_token(self, remotes: Sequence[str], token: str) -> None:
        """Renew an expired certificate that the managers renew only with a join token.

        Errors:  AlreadyInSwarm for another swarm's token; otherwise as `join`, and SwarmLocked.
        """
        join_token = parse_join_token(token)
        if self._credentials is None:
            raise SwarmLocked
        digests = (root_digest(to_der(root)) for root in load_chain(self._credentials.roots))
        if join_token.root_digest not in digests:
            raise AlreadyInSwarm
        await self._renew(remotes, join_token.text())
        log.info("certificate.renewed", node_id=self.node_id, role=self.role)

    def request_renewal(self) -> None:
        """Trigger an immediate renewal, for example after a role change or a CA rotation."""
        self._renewal_requested.set()

    async def update_roots(self, roots: bytes) -> None:
        """Replace the trusted roots with a PEM bundle whose last root is the current signer.

        If a different root signed the node's certificate, a renewal is triggered.
        `save_roots` stores the change.
        """
        if self._certificate is None or not roots:
            return
        new_roots = load_chain(roots)
        if roots != self._certificate.roots:
            async with self._write_lock:
                self._has_unsaved_roots = True
                self._set_public_certificate(roots, self._certificate.chain)
                if self._credentials is not None:
                    self._credentials = dataclasses.replace(self._credentials, roots=roots)
            self._changed.notify()
        if find_issuer(self._certificate.leaf, new_roots[-1:]) is None:
            self.request_renewal()

    async def save_roots(self) -> bool:
        """Store the trusted roots if they have changed; return whether the disk has them."""
        if not self._has_unsaved_roots:
            return True
        async with self._write_lock:
            try:
                if self._certificate is not None:
                    await self._store.replace_roots(self._certificate.roots)
            except Internal as error:
                log.warning("certificate.roots_not_saved", error=error.message)
                return False
            self._has_unsaved_roots = False
            return True

    async def changed(self) -> None:
        """Wait for the next change of certificate, key or trusted roots."""
        await self._changed.wait()

    async def decrypt_key(self, delete_manager_keys: Callable[[], Awaitable[None]]) -> None:
        """On demotion, store the node's key unencrypted, and then call `delete_manager_keys`."""
        async with self._write_lock:
            if self._certificate is not None and await self._store.is_key_encrypted():
                if self._passphrase is None:
                    log.warning("certificate.locked", node_id=self.node_id)
                else:
                    await self._store.change_passphrase(self._passphrase, None)
            await delete_manager_keys()
            self._passphrase = None
        self._changed.notify()

    async def _load(self) -> None:
        public = await self._store.read_certificates()
        if public is None:
            self._certificate = self._credentials = None
            return
        self._set_public_certificate(*public)
        if self._passphrase is None:
            keys = await self._store.read_manager_keys()
            if keys is None and await self._store.is_key_encrypted():
                raise DamagedKeys(KEY_FILE, "is missing")
            if keys is not None and not keys.is_locked:
                self._passphrase = unwrap(keys, None, KEY_FILE).node_key
        is_unlocked = self._passphrase is not None or not await self._store.is_key_encrypted()
        self._credentials = await self._store.load(self._passphrase) if is_unlocked else None
        self._changed.notify()

    async def _renewal_loop(self, managers: ManagerAddresses) -> None:
        failures = 0
        while True:
            while not self._is_renewal_due():
                await self._wait_for_request(_POLL_S)
            was_requested = self._renewal_requested.is_set()
            self._renewal_requested.clear()
            try:
                await self._renew(managers())
            except SkepError as error:
                self.renewal_error = error
                failures += 1
                wait_s = _BACKOFF.delay_s(failures, self._random())
                log.warning("certificate.not_renewed", error=error.message, again_in_s=wait_s)
                await self._clock.sleep(wait_s)
                if was_requested:  # otherwise, a corrected clock ends the attempts
                    self._renewal_requested.set()
            else:
                failures = 0
                log.info("certificate.renewed", node_id=self.node_id, role=self.role)
                # With clock skew, the new certificate may already be due; avoid a busy loop.
                await self._wait_for_request(_MIN_RENEWAL_INTERVAL_S)

    async def _wait_for_request(self, timeout_s: float) -> None:
        await wait_first(self._renewal_requested.wait(), self._clock.sleep(timeout_s))

    def _is_renewal_due(self) -> bool:
        if self._certificate is None or self._credentials is None:
            return False
        valid_from = self._certificate.leaf.not_valid_before_utc
        is_due = not valid_from <= read_datetime(self._clock) < self._certificate.renew_at
        return is_due or self._renewal_requested.is_set()

    async def _renew(self, addresses: Sequence[str], token: str = "") -> None:
        credentials = self._credentials
        assert credentials is not None
        private_key = new_key()
        csr = new_csr(private_key)

        async def call_ca(address: str) -> CertificateResponse:
            return await self._ca.renew(address, credentials, csr, token)

        await self._install(await _try_addresses(addresses, call_ca), key_to_pem(private_key))

    async def _install(self, response: CertificateResponse, key: bytes) -> None:
        """Verify an issued certificate, store it, and start using it. Errors: BadCertificate."""
        leaf = load_certificate(response.chain)
        if leaf.public_key() != key_from_pem(key).public_key():
            raise BadCertificate("the received certificate is for another key")
        if find_issuer(leaf, load_chain(response.roots)) is None:
            raise BadCertificate(
                "the received certificate is signed by none of the cluster's roots"
            )
        if self.node_id and parse_identity(leaf).node_id != self.node_id:
            raise BadCertificate("the received certificate is for another node")
        credentials = Credentials(response.roots, response.chain, key)
        is_manager = parse_identity(leaf).role is CertificateRole.MANAGER
        async with self._write_lock:
            # A worker has no manager that could provide the passphrase after a crash.
            await self._store.replace(credentials, self._passphrase if is_manager else None)
            self._set_public_certificate(response.roots, response.chain)
            self._credentials, self.renewal_error = credentials, None
        self._changed.notify()

    async def _encryption_loop(self) -> None:
        """Keep the node's private key encrypted with the local manager's keys, until cancelled."""
        while True:
            credentials, passphrase = self._credentials, self._passphrase
            try:
                is_reconciled = await self._reconcile_encryption()
            except SkepError as error:
                log.debug("certificate.not_settled", error=error.message)
                is_reconciled = False
            if not is_reconciled:
                await self._clock.sleep(_ENCRYPT_RETRY_S)
                continue
            while self._credentials is credentials and self._passphrase is passphrase:
                await self.changed()

    async def _reconcile_encryption(self) -> bool:
        """On a manager, encrypt the key, or load it if it is already encrypted.

        Returns False if the manager's keys are not available yet, and the caller must retry.
        """
        if self.role is not NodeRole.MANAGER:
            return True
        if self._credentials is not None and await self._store.is_key_encrypted():
            return True
        keys = await self._store.read_manager_keys()
        if keys is None:
            return False
        kek = parse_unlock_key(await self._fetch_unlock_key()) if keys.is_locked else None
        async with self._write_lock:
            if await self._store.read_manager_keys() != keys:
                return False
            self._passphrase = unwrap(keys, kek, KEY_FILE).node_key
            if self._credentials is not None:
                await self._store.change_passphrase(None, self._passphrase)
                return True
        await self.load()
        return self._credentials is not None

    def _set_public_certificate(self, roots: bytes, chain: bytes) -> None:
        self._certificate = _parse_public_certificate(roots, chain, self._random())


@dataclasses.dataclass(frozen=True, slots=True)
class _PublicCertificate:
    """The parts of the node's certificate that need no private key."""

    roots: bytes
    chain: bytes
    leaf: x509.Certificate
    identity: Identity
    expiry_s: float
    renew_at: datetime


def _parse_public_certificate(roots: bytes, chain: bytes, jitter: float) -> _PublicCertificate:
    leaf = load_certificate(chain)
    not_before, not_after = leaf.not_valid_before_utc, leaf.not_valid_after_utc
    return _PublicCertificate(
        roots,
        chain,
        leaf,
        parse_identity(leaf),
        not_after.timestamp(),
        compute_renewal_time(not_before, not_after, jitter),
    )


async def _try_addresses(addresses: Sequence[str], call_ca: Callable[[str], Awaitable[T]]) -> T:
    """Call the CA at each address in turn, and return the first successful response.

    Errors:  the first error that a CA returned; Unavailable if no manager responded.
    """
    failure: SkepError | None = None
    for address in addresses:
        try:
            return await call_ca(address)
        except SkepError as error:
            if failure is None or isinstance(failure, Unavailable):
                failure = error
    raise failure or Unavailable("no manager address is known")
