"""A node's certificate: issuance, renewal and encryption, with crashes and clock jumps."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path

import pytest

from agent.swarm.adapters.certificate_files import DiskCertificates
from agent.swarm.certificates import NodeCertificates
from manager.raft.storage.keys import Keys
from skep.api.errors import Forbidden, Unavailable
from skep.api.swarm_errors import (
    DamagedState,
    FingerprintMismatch,
    InvalidJoinToken,
    InvalidUnlockKey,
    MalformedJoinToken,
    ManagerNotReady,
)
from skep.api.types.nodes import NodeRole
from skep.pki.certificate_files import CertificateFiles
from skep.pki.certificates import CertificateRole, load_certificate, tls_info
from skep.pki.errors import BadCertificate
from skep.pki.tokens import format_unlock_key, new_unlock_key
from skep.process.atomic_files import TEMPORARY_SUFFIX
from tests.fakes.ca import HOUR_NS, FakeCaClient
from tests.fakes.clock import FakeClock
from tests.support.waiting import run_ready_tasks

MANAGERS = ("m1:2377", "m2:2377")
DAY_S = 24 * 3600.0


class CertificateHarness:
    """A node's directory, its cluster's CA, and a fake clock."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.clock = FakeClock()
        self.ca = FakeCaClient(self.clock.now_ns())
        self.unlock_key = new_unlock_key()
        self.is_serving = True

    def node(self) -> NodeCertificates:
        """Return a new daemon's certificate manager."""
        store = DiskCertificates(self.directory)
        return NodeCertificates(store, self.ca, self.get_unlock_key, self.clock, lambda: 0.0)

    async def get_unlock_key(self) -> str:
        """Return the unlock key, as the local manager does."""
        if not self.is_serving:
            raise ManagerNotReady
        return format_unlock_key(self.unlock_key)

    async def join_node(self) -> NodeCertificates:
        """Join the swarm, and return the node's certificates."""
        node = self.node()
        await node.join(MANAGERS, self.ca.token, "active")
        return node

    async def restart_node(self) -> NodeCertificates:
        """Return the certificates that a restarted daemon loads."""
        node = self.node()
        await node.load()
        return node

    def create_manager_keys(self, unlock_key: bytes | None = None) -> Keys:
        """Create the local manager's keys."""
        keys = Keys(self.directory, lambda: 0.0)
        keys.create(unlock_key)
        return keys

    async def remove_manager_keys(self) -> None:
        """Remove the local manager's keys."""
        (self.directory / "keys.json").unlink()


@pytest.fixture
def harness(tmp_path: Path) -> CertificateHarness:
    """Return a harness whose node is in no swarm."""
    return CertificateHarness(tmp_path)


@asynccontextmanager
async def run_renewal(node: NodeCertificates) -> AsyncIterator[None]:
    """Run the renewal loop while the block runs."""
    task = asyncio.create_task(node.run_renewal(lambda: MANAGERS))
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait({task})
        assert task.cancelled()


async def wait_for_certificate(node: NodeCertificates, condition: Callable[[], bool]) -> None:
    """Wait for a change of the certificate."""
    async with asyncio.timeout(10):
        while not condition():
            await node.changed()


async def test_node_outside_swarm_has_no_certificate(harness: CertificateHarness) -> None:
    node = await harness.restart_node()

    assert (node.node_id, node.role, node.credentials) == ("", None, None)
    assert not node.is_expired
    assert node.tls_info().TrustRoot == ""


async def test_certificate_from_join_survives_restart(harness: CertificateHarness) -> None:
    node = await harness.join_node()
    restarted_node = await harness.restart_node()

    assert (restarted_node.node_id, restarted_node.role) == ("node1", NodeRole.WORKER)
    assert node.credentials == restarted_node.credentials
    assert (
        harness.ca.requests[0].availability,
        harness.ca.requests[0].token,
    ) == ("active", harness.ca.token)
    info = restarted_node.tls_info()
    assert harness.ca.root.certificate == info.TrustRoot
    assert load_certificate(info.TrustRoot.encode()).subject.public_bytes() == (
        info.CertIssuerSubject
    )


async def test_join_skips_unreachable_manager(harness: CertificateHarness) -> None:
    harness.ca.dead.add("m1:2377")

    await harness.join_node()

    assert harness.ca.requests[-1].address == "m2:2377"


async def test_join_without_any_manager_is_unavailable(harness: CertificateHarness) -> None:
    harness.ca.dead.update(MANAGERS)

    with pytest.raises(Unavailable, match="does not answer"):
        await harness.join_node()


@pytest.mark.parametrize(
    ("token", "error"),
    [
        ("garbage", MalformedJoinToken),
        (f"SWMTKN-1-{'1' * 50}-{'1' * 25}", FingerprintMismatch),
    ],
)
async def test_wrong_token_is_refused_and_leaves_no_certificate(
    harness: CertificateHarness, token: str, error: type[Exception]
) -> None:
    with pytest.raises(error):
        await harness.node().join(MANAGERS, token, "")

    assert (await harness.restart_node()).role is None


async def test_rotated_token_is_refused(harness: CertificateHarness) -> None:
    old = harness.ca.token
    harness.ca.token = harness.ca.issuer.new_token(harness.ca.root.certificate)

    with pytest.raises(InvalidJoinToken):
        await harness.node().join(MANAGERS, old, "")


async def test_join_retry_after_crash_sends_same_csr(harness: CertificateHarness) -> None:
    """The repeated CSR shows the managers that they have already admitted this node."""
    harness.ca.refusing = {address: Unavailable("lost") for address in MANAGERS}
    with pytest.raises(Unavailable):
        await harness.join_node()
    first = harness.node()
    harness.ca.refusing = {}
    with pytest.raises(Unavailable):
        await join_with_lost_response(harness, first)

    await harness.join_node()

    assert len({requests.request for requests in harness.ca.requests}) == 1


async def join_with_lost_response(harness: CertificateHarness, node: NodeCertificates) -> None:
    """Join, but lose the managers' response."""
    issue_with_token = harness.ca.issue_with_token
    harness.ca.issue_with_token = drop_connection  # type: ignore[assignment,method-assign]
    try:
        await node.join(MANAGERS, harness.ca.token, "")
    finally:
        harness.ca.issue_with_token = issue_with_token  # type: ignore[method-assign]


async def drop_connection(*_: object) -> None:
    """Break the connection."""
    raise Unavailable("lost")


async def test_certificate_is_renewed_at_half_its_life(harness: CertificateHarness) -> None:
    node = await harness.join_node()
    first = node.credentials
    async with run_renewal(node):
        harness.clock.advance(49 * DAY_S)
        await run_ready_tasks()
        assert first == node.credentials

        harness.clock.advance(2 * DAY_S)
        harness.ca.now += timedelta(days=51)
        await advance_until(harness, lambda: node.credentials != first)

    assert node.credentials == (await harness.restart_node()).credentials
    assert first is not None
    assert first.key != node.credentials.key  # type: ignore[union-attr]


async def test_certificate_due_on_arrival_is_not_renewed_in_a_tight_loop(
    harness: CertificateHarness,
) -> None:
    """The managers' clock is half a certificate's validity behind the node's."""
    node = await harness.join_node()
    async with run_renewal(node):
        harness.clock.advance(51 * DAY_S)
        await advance_until(harness, lambda: len(harness.ca.requests) == 2)
        await run_ready_tasks()
        before_s = harness.clock.now_ns() / 1e9
        await advance_until(harness, lambda: len(harness.ca.requests) == 3)

    assert harness.clock.now_ns() / 1e9 - before_s >= 25


async def test_failed_renewal_is_tried_again_and_the_old_certificate_stays(
    harness: CertificateHarness,
) -> None:
    node = await harness.join_node()
    first = node.credentials
    harness.ca.dead.update(MANAGERS)
    async with run_renewal(node):
        harness.ca.received.clear()
        harness.clock.advance(60 * DAY_S)
        await harness.ca.received.wait()
        await run_ready_tasks()
        assert first == node.credentials

        harness.ca.dead.clear()
        await advance_until(harness, lambda: node.credentials != first)


async def advance_until(harness: CertificateHarness, condition: Callable[[], bool]) -> None:
    """Let time pass in steps until the condition holds."""
    async with asyncio.timeout(10):
        while not condition():
            harness.clock.advance(5)
            await asyncio.sleep(0.001)


async def test_requested_renewal_picks_up_new_role(harness: CertificateHarness) -> None:
    node = await harness.join_node()
    harness.ca.role = CertificateRole.MANAGER
    async with run_renewal(node):
        node.request_renewal()
        await wait_for_certificate(node, lambda: node.role is NodeRole.MANAGER)

    assert NodeRole.MANAGER is (await harness.restart_node()).role


async def test_clock_that_jumps_ahead_and_back_does_no_harm(harness: CertificateHarness) -> None:
    node = await harness.join_node()
    first = node.credentials
    harness.ca.dead.update(MANAGERS)  # no certificate is valid at such a time
    async with run_renewal(node):
        harness.clock.advance(3650 * DAY_S)
        assert node.is_expired
        harness.clock.advance(-3650 * DAY_S)
        assert not node.is_expired
        harness.ca.dead.clear()
        await advance_until(harness, lambda: harness.ca.requests != [])
    assert node.credentials is not None
    assert first is not None
    assert node.node_id == "node1"


async def test_clock_far_in_the_past_keeps_the_certificate(harness: CertificateHarness) -> None:
    node = await harness.join_node()
    first = node.credentials
    async with run_renewal(node):
        harness.clock.advance(-3650 * DAY_S)
        await run_ready_tasks()

        assert first == node.credentials
        assert not node.is_expired


async def test_expired_certificate_is_reported(harness: CertificateHarness) -> None:
    node = await harness.join_node()

    harness.clock.advance(101 * DAY_S)

    assert node.is_expired


@pytest.mark.parametrize("mismatch", ["node", "key", "root"])
async def test_mismatched_certificate_is_rejected(
    harness: CertificateHarness, mismatch: str
) -> None:
    node = await harness.join_node()
    first = node.credentials
    match mismatch:
        case "node":
            harness.ca.node_id = "node2"
        case "root":
            harness.ca.root = harness.ca.issuer.new_root()
        case "key":
            issue, other = harness.ca.renew, harness.ca.requests[0].request

            async def swapped(address: str, *arguments: object) -> object:
                return await issue(address, first, other)  # type: ignore[arg-type]

            harness.ca.renew = swapped  # type: ignore[assignment,method-assign]
    async with run_renewal(node):
        node.request_renewal()
        await advance_until(harness, lambda: len(harness.ca.requests) > 2)

    assert first == node.credentials == (await harness.restart_node()).credentials


async def test_root_rotation_updates_roots_and_renews_certificate(
    harness: CertificateHarness,
) -> None:
    """During a root rotation the bundle has both roots, the signing root last."""
    node = await harness.join_node()
    new_root = harness.ca.issuer.new_root()
    both = harness.ca.roots + new_root.certificate.encode()
    harness.ca.root, harness.ca.roots = new_root, both
    async with run_renewal(node):
        await node.update_roots(both)
        assert node.credentials is not None
        assert both == node.credentials.roots
        await wait_for_certificate(
            node,
            lambda: new_root.certificate.encode() in tls_issuer(node),
        )
        await node.update_roots(new_root.certificate.encode())
        assert await node.save_roots()

    restarted_node = await harness.restart_node()
    assert new_root.certificate == restarted_node.tls_info().TrustRoot


async def test_roots_take_effect_on_a_full_disk_and_are_stored_later(
    harness: CertificateHarness,
) -> None:
    node = await harness.join_node()
    both = harness.ca.issuer.new_root().certificate.encode() + harness.ca.roots
    (roots_file,) = (
        path for path in harness.directory.rglob("*.crt") if path.read_bytes() == harness.ca.roots
    )
    obstacle = roots_file.with_name(roots_file.name + TEMPORARY_SUFFIX)
    obstacle.mkdir()  # fails the write with an OSError, as a full disk does

    await node.update_roots(both)

    assert not await node.save_roots()
    assert node.credentials.roots == both
    assert (await harness.restart_node()).credentials.roots == harness.ca.roots
    obstacle.rmdir()
    assert await node.save_roots()
    assert (await harness.restart_node()).credentials.roots == both


def tls_issuer(node: NodeCertificates) -> bytes:
    """Return the root that signed a node's certificate, PEM."""
    info = node.tls_info()
    for root in info.TrustRoot.split("-----END CERTIFICATE-----\n"):
        pem = f"{root}-----END CERTIFICATE-----\n".encode()
        if root.strip() and public_key_of(pem) == info.CertIssuerPublicKey:
            return pem
    return b""


def public_key_of(pem: bytes) -> bytes:
    """Return a certificate's public key, DER."""
    return tls_info(pem).CertIssuerPublicKey


async def test_issuer_is_reported_after_its_root_is_dropped(harness: CertificateHarness) -> None:
    """Managers wait for nodes that report another root, but not for nodes that report none."""
    old, dropped, next_root = harness.ca.root, *(harness.ca.issuer.new_root() for _ in "ab")
    harness.ca.root = dropped
    harness.ca.bridge = harness.ca.issuer.cross_sign(dropped.certificate, old)
    harness.ca.roots += dropped.certificate.encode()
    harness.ca.token = harness.ca.issuer.new_token(old.certificate)
    node = await harness.join_node()

    await node.update_roots((old.certificate + next_root.certificate).encode())

    assert public_key_of(dropped.certificate.encode()) == node.tls_info().CertIssuerPublicKey


async def test_invalid_roots_are_rejected(harness: CertificateHarness) -> None:
    node = await harness.join_node()
    first = node.credentials

    with pytest.raises(BadCertificate):
        await node.update_roots(b"garbage")

    assert first == node.credentials == (await harness.restart_node()).credentials


async def test_manager_key_is_encrypted_and_loads_without_autolock(
    harness: CertificateHarness,
) -> None:
    harness.ca.role = CertificateRole.MANAGER
    node = await harness.join_node()
    async with run_renewal(node):
        harness.create_manager_keys()
        await advance_until(harness, lambda: is_key_encrypted(harness))

    assert node.credentials == (await harness.restart_node()).credentials


def is_key_encrypted(harness: CertificateHarness) -> bool:
    """Return whether the key on disk is encrypted."""
    return b"ENCRYPTED" in (harness.directory / "certificates" / "node.key").read_bytes()


async def test_locked_manager_key_needs_the_unlock_key(harness: CertificateHarness) -> None:
    harness.ca.role = CertificateRole.MANAGER
    node = await harness.join_node()
    async with run_renewal(node):
        harness.create_manager_keys(harness.unlock_key)
        await advance_until(harness, lambda: is_key_encrypted(harness))

    restarted_node = await harness.restart_node()
    assert NodeRole.MANAGER is restarted_node.role
    assert restarted_node.credentials is None
    with pytest.raises(InvalidUnlockKey):
        await restarted_node.unlock(format_unlock_key(new_unlock_key()))
    await restarted_node.unlock(format_unlock_key(harness.unlock_key))
    assert node.credentials == restarted_node.credentials


async def test_locked_key_opens_as_soon_as_the_local_manager_serves(
    harness: CertificateHarness,
) -> None:
    """With autolock from the start, the manager has encrypted the key itself."""
    harness.ca.role = CertificateRole.MANAGER
    node = await harness.join_node()
    keys = harness.create_manager_keys(harness.unlock_key)
    CertificateFiles(harness.directory).change_passphrase(None, keys.ring.node_key)
    harness.is_serving = False

    restarted_node = await harness.restart_node()
    async with run_renewal(restarted_node):
        await run_ready_tasks()
        assert restarted_node.credentials is None
        harness.is_serving = True
        await advance_until(harness, lambda: restarted_node.credentials is not None)

    assert node.credentials == restarted_node.credentials


async def test_renewed_manager_key_is_encrypted(harness: CertificateHarness) -> None:
    harness.ca.role = CertificateRole.MANAGER
    node = await harness.join_node()
    harness.create_manager_keys(harness.unlock_key)
    async with run_renewal(node):
        await advance_until(harness, lambda: is_key_encrypted(harness))
        first = node.credentials
        node.request_renewal()
        await wait_for_certificate(node, lambda: node.credentials != first)

        assert is_key_encrypted(harness)


async def test_demoted_node_stores_key_unencrypted(harness: CertificateHarness) -> None:
    harness.ca.role = CertificateRole.MANAGER
    node = await harness.join_node()
    harness.create_manager_keys(harness.unlock_key)
    async with run_renewal(node):
        await advance_until(harness, lambda: is_key_encrypted(harness))
        await node.decrypt_key(harness.remove_manager_keys)

    assert node.credentials == (await harness.restart_node()).credentials


async def test_key_is_encrypted_again_after_second_promotion(harness: CertificateHarness) -> None:
    """A node was demoted and promoted again: its first manager's keys are gone."""
    harness.ca.role = CertificateRole.MANAGER
    node = await harness.join_node()
    harness.create_manager_keys(harness.unlock_key)
    async with run_renewal(node):
        await advance_until(harness, lambda: is_key_encrypted(harness))
        await node.decrypt_key(harness.remove_manager_keys)
        assert not is_key_encrypted(harness)

        harness.create_manager_keys(harness.unlock_key)
        await advance_until(harness, lambda: is_key_encrypted(harness))

    restarted_node = await harness.restart_node()
    await restarted_node.unlock(format_unlock_key(harness.unlock_key))
    assert node.credentials == restarted_node.credentials


async def test_demoted_node_loads_key_after_crash_without_unlock(
    harness: CertificateHarness,
) -> None:
    """The locked manager keys still exist, but a worker is never unlocked."""
    harness.ca.role = CertificateRole.MANAGER
    node = await harness.join_node()
    harness.create_manager_keys(harness.unlock_key)
    async with run_renewal(node):
        await advance_until(harness, lambda: is_key_encrypted(harness))
        harness.ca.role = CertificateRole.WORKER
        node.request_renewal()
        await wait_for_certificate(node, lambda: node.role is NodeRole.WORKER)

    assert node.credentials == (await harness.restart_node()).credentials


@pytest.mark.parametrize("name", ["node.key", "node.crt", "root.crt"])
async def test_damaged_certificate_names_its_folder(harness: CertificateHarness, name: str) -> None:
    await harness.join_node()
    (harness.directory / "certificates" / name).write_bytes(b"\0" * 64)

    with pytest.raises(DamagedState, match="damaged, in its folder swarm/certificates"):
        await harness.restart_node()


async def test_removed_node_keeps_certificate_when_renewal_is_refused(
    harness: CertificateHarness,
) -> None:
    node = await harness.join_node()
    first = node.credentials
    harness.ca.refusing = {address: Forbidden("node1 was removed") for address in MANAGERS}
    async with run_renewal(node):
        node.request_renewal()
        await advance_until(harness, lambda: len(harness.ca.requests) > 1)

    assert first == node.credentials


def test_hour_ns_is_one_hour() -> None:
    assert HOUR_NS == 3_600_000_000_000
