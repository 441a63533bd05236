"""A node's leases against the real Vault and PostgreSQL. The node's clock is moved by the tests."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from functools import cache

import msgspec
import pytest
from joserfc import jwt
from joserfc.jwk import ECKey
from msgspec.structs import replace

from agent.executor.core.assignments import AssignmentsMessage
from agent.executor.task_storage import TaskRecord
from agent.secrets.env import IdentityToken
from agent.secrets.leases.core.lease import Lease, Phase
from agent.secrets.leases.task_leases import decode_leases
from skep.api.errors import NoSuchImage
from skep.api.labels.table.secrets import CHANGE_MODE
from skep.api.types.cluster.assignments import AssignedSecret, AssignedTask
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.secrets import FileTarget, SecretReference
from skep.api.types.tasks import LEASE_EXPIRING, TaskSpec, TaskState, TaskStatus
from skep.vault.core.settings import VaultSettings
from tests.support.postgres_server import PostgresServer, run_postgres
from tests.support.vault_server import VaultServer, run_vault
from tests.support.vault_setup import trust_cluster
from tests.unit.agent.secrets.harness import restart_daemon
from tests.unit.agent.tasks.harness import TASK, WorkerHarness

PATH = "database/creds/shop"
OTHER_PATH = "database/creds/mail"
TTL_S = 100 * 3600
DUE_S = 0.61 * TTL_S
GRACE_S = 3 * 3600
SIGNAL = {CHANGE_MODE.name: "signal"}


@cache
def get_key() -> ECKey:
    return ECKey.generate_key("P-256")


@pytest.fixture(scope="module")
def servers() -> Iterator[tuple[VaultServer, PostgresServer]]:
    with run_vault() as vault, run_postgres() as postgres:
        yield vault, postgres


class Node:
    """A worker with fake containers and a fake manager, whose tokens the real Vault accepts."""

    def __init__(self, vault: VaultServer, postgres: PostgresServer) -> None:
        self.vault = vault
        self.postgres = postgres
        self.harness = self._connect(WorkerHarness())
        self.set_limits()

    def set_limits(self, lease_max_s: int = 0, token_max_s: int = 0) -> None:
        for role in ("shop", "mail"):
            self.postgres.add_to_vault(self.vault, role, default_ttl=TTL_S, max_ttl=lease_max_s)
        trust_cluster(
            self.vault,
            get_key().as_pem(private=False).decode(),
            task_policy='path "database/creds/*" { capabilities = ["read"] }',
            token_ttl=TTL_S,
            token_max_ttl=token_max_s,
        )

    def restart(self) -> None:
        old, self.harness = self.harness, self._connect(restart_daemon(self.harness))
        self.harness.credential_files.contents.update(old.credential_files.contents)
        self.harness.clock.advance(old.clock.now_s() - self.harness.clock.now_s())

    def assign(
        self,
        version: int = 0,
        field: str = "username",
        paths: tuple[str, ...] = (PATH,),
        interval: str = "",
        **fields: object,
    ) -> None:
        """Send the task, with a secret for each path. The first secret is `user`."""
        labels = {"mode": "leased", "field": field, "grace": f"{GRACE_S}s", "interval": interval}
        secrets = [
            AssignedSecret(
                ID=f"{name}{version}",
                Name=name,
                LeaseLabels={f"skep.vault.{k}": v for k, v in (labels | {"path": path}).items()},
            )
            for name, path in zip(("user", "other"), paths, strict=False)
        ]
        references = [SecretReference(SecretID=s.ID, File=FileTarget(Name=s.Name)) for s in secrets]
        spec = TaskSpec(ContainerSpec=ContainerSpec(Image="busybox", Secrets=references))
        self.send(*secrets, replace(TASK, Spec=spec, ReloadNumber=version, **fields))

    def send(self, *items: AssignedSecret | AssignedTask) -> None:
        message = AssignmentsMessage(items=items, is_complete=True)
        self.harness.manager.assignment_messages.put_nowait(message)

    async def start(self, **fields: object) -> str:
        self.assign(**fields)
        await self.until(lambda: self.status.State is TaskState.RUNNING)
        return self.user

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait for a condition. The node's clock runs fast, but for far less than `GRACE_S`."""
        async with asyncio.timeout(60):
            while not condition():
                await asyncio.sleep(0.02)
                self.harness.clock.advance(1)

    async def until_nothing_is_left(self) -> None:
        await self.until(lambda: not self.harness.credential_files.contents and not self.users)
        await self.until(lambda: not self.vault.list_leases("auth/jwt/login"))

    @property
    def status(self) -> TaskStatus:
        reports = self.harness.manager.reports
        return reports[-1]["t"] if reports else TaskStatus()

    @property
    def user(self) -> str:
        return self.harness.files.placed["t"][0].content.decode()

    @property
    def users(self) -> set[str]:
        return set(self.postgres.list_vault_users())

    @property
    def leases(self) -> list[Lease]:
        return decode_leases(self.harness.credential_files.contents.get("t.leases"))

    def _connect(self, harness: WorkerHarness) -> WorkerHarness:
        """Sign the harness's tokens, and count delays from the call, so that no jump misses one."""
        clock, sleep = harness.clock, harness.clock.sleep
        clock.sleep = lambda seconds: sleep_until(clock.now_s() + seconds)
        harness.manager.token_source = self._sign

        async def sleep_until(time_s: float) -> None:
            await sleep(time_s - clock.now_s())

        return harness

    def _sign(self, task_id: str, audience: str, lifetime_s: int) -> IdentityToken:
        claims = {"sub": task_id, "aud": audience, "stack": "_", "service": "web"}
        times = {"iat": int(time.time()), "exp": int(time.time()) + lifetime_s}
        token = jwt.encode({"alg": "ES256"}, claims | times, get_key())
        settings = VaultSettings(address=self.vault.address)
        return IdentityToken(token, lifetime_s, msgspec.msgpack.encode(settings))


@pytest.fixture
async def node(servers: tuple[VaultServer, PostgresServer]) -> Node:
    vault, _ = servers
    vault.unseal()
    for prefix in ("database", "auth/jwt"):
        vault.request("PUT", f"sys/leases/revoke-prefix/{prefix}")
    return Node(*servers)


async def test_new_daemon_renews_token_and_lease_without_a_manager(node: Node) -> None:
    async with node.harness.running():
        user = await node.start()
    (lease,) = node.leases

    node.restart()
    async with node.harness.running(session=False):
        node.harness.clock.advance(DUE_S)
        await node.until(lambda: node.leases[0].expires_s > lease.expires_s + TTL_S / 2)

    assert node.vault.write("sys/leases/lookup", lease_id=lease.lease_id)["data"]["last_renewal"]
    assert node.vault.write("auth/token/lookup", token=lease.token)["data"]["last_renewal"]
    assert (node.users, node.harness.container.started) == ({user}, 1)


async def test_lease_whose_response_was_lost_in_a_crash_is_revoked(node: Node) -> None:
    async with node.harness.running():
        lost_user = await node.start()
    first_write = node.harness.credential_files.history[0]
    assert [lease.phase for lease in decode_leases(first_write)] == [Phase.PENDING]

    task = (await node.harness.records.load()).tasks["t"].task
    await node.harness.records.put([TaskRecord(task, TaskStatus(State=TaskState.ASSIGNED))])
    node.restart()
    node.harness.executor.containers.clear()
    node.harness.credential_files.contents["t.leases"] = first_write
    async with node.harness.running():
        user = await node.start()

        await node.until(lambda: node.users == {user})
    assert user != lost_user


@pytest.mark.parametrize("limit", ["lease_max_s", "token_max_s"])
async def test_maximum_age_brings_a_switch_and_a_revocation_after_the_grace_period(
    node: Node, limit: str
) -> None:
    async with node.harness.running():
        old_user = await node.start(ServiceLabels=SIGNAL)
        node.set_limits(**{limit: TTL_S})
        await node.until(lambda: is_older_than_a_second(node))

        node.harness.clock.advance(DUE_S)
        await node.until(lambda: node.leases[0].phase is Phase.RETIRED)

        assert node.harness.container.signals == ["SIGHUP"]
        assert node.users == {old_user, node.user} != {old_user}
        node.harness.clock.advance(GRACE_S)
        await node.until(lambda: node.users == {node.user})


def is_older_than_a_second(node: Node) -> bool:
    """Return whether Vault would shorten a renewal, if the maximum age equals the TTL."""
    lease = node.vault.write("sys/leases/lookup", lease_id=node.leases[0].lease_id)["data"]
    return lease["ttl"] < TTL_S - 1


async def test_daemon_that_stops_before_the_signal_keeps_the_old_lease_until_it_is_sent(
    node: Node,
) -> None:
    async with node.harness.running():
        old_user = await node.start(ServiceLabels=SIGNAL)
        node.harness.executor.signal = lambda *_: asyncio.Event().wait()
        node.assign(1, ServiceLabels=SIGNAL)
        await node.until(lambda: node.user != old_user)
        assert [lease.phase for lease in node.leases] == [Phase.REPLACED, Phase.ACTIVE]
    del node.harness.executor.signal

    node.restart()
    async with node.harness.running():
        node.assign(1, ServiceLabels=SIGNAL)
        await node.until(lambda: node.leases[0].phase is Phase.RETIRED)

        assert node.harness.container.signals == ["SIGHUP"]
        assert node.users == {old_user, node.user}


@pytest.mark.parametrize("labels", [{}, SIGNAL | {"skep.secrets.env.USER": "user"}])
async def test_task_that_cannot_switch_asks_for_a_successor_only_while_vault_works(
    node: Node, labels: dict[str, str]
) -> None:
    async with node.harness.running():
        user = await node.start(ServiceLabels=labels)
        node.vault.write("sys/leases/revoke", lease_id=node.leases[0].lease_id, sync=True)

        node.harness.clock.advance(DUE_S)
        await node.until(lambda: node.status.Message == LEASE_EXPIRING)
        node.vault.seal()
        await node.until(lambda: node.status.Message == "started")

        assert "secret user: cannot get new credentials: Vault is sealed" in node.status.Err
        assert node.user == user


async def test_failing_renewal_is_reported_until_it_succeeds(node: Node) -> None:
    async with node.harness.running():
        user = await node.start()
        node.vault.stop()

        node.harness.clock.advance(DUE_S)
        try:
            await node.until(lambda: node.status.Err)
        finally:
            node.vault.start()
        assert node.status.Err.startswith("secret user: cannot renew the lease: cannot reach Vault")

        await node.until(lambda: not node.status.Err)
        assert (node.status.Message, node.user, node.users) == ("started", user, {user})


async def test_credentials_that_expire_during_an_outage_are_replaced_afterwards(node: Node) -> None:
    async with node.harness.running():
        user = await node.start(ServiceLabels=SIGNAL)
        node.vault.seal()

        node.harness.clock.advance(TTL_S)
        await node.until(lambda: "cannot get new credentials: Vault is sealed" in node.status.Err)
        assert "secret user: the credentials have expired" in node.status.Err
        assert node.user == user

        node.vault.unseal()
        await node.until(lambda: node.user != user and not node.status.Err)


async def lose_other_path(node: Node) -> None:
    """Remove the role at `OTHER_PATH`, and wait until the node fails to replace its lease."""
    node.vault.write(f"sys/leases/revoke-prefix/{OTHER_PATH}", sync=True)
    node.vault.delete("database/roles/mail")
    node.harness.clock.advance(DUE_S)
    await node.until(lambda: "cannot get new credentials" in node.status.Err)


async def test_new_version_ends_the_attempts_at_a_path_that_is_gone(node: Node) -> None:
    async with node.harness.running():
        await node.start(paths=(OTHER_PATH,), ServiceLabels=SIGNAL)
        await lose_other_path(node)

        node.assign(1, ServiceLabels=SIGNAL)

        await node.until(lambda: node.leases[0].phase is Phase.RETIRED and not node.status.Err)
        assert node.users == {node.user}


async def test_path_that_is_gone_does_not_hold_back_the_tasks_other_lease(node: Node) -> None:
    async with node.harness.running():
        user = await node.start(paths=(PATH, OTHER_PATH), ServiceLabels=SIGNAL)
        await lose_other_path(node)
        await node.until(lambda: node.leases[0].expires_s > node.leases[1].expires_s)

        node.vault.write(f"sys/leases/revoke-prefix/{PATH}", sync=True)
        node.harness.clock.advance(DUE_S)

        await node.until(lambda: node.user != user)


async def test_failed_revocation_is_repeated_by_the_next_daemon(node: Node) -> None:
    async with node.harness.running():
        await node.start()
        node.vault.seal()
        node.harness.container.finish(1)
        await node.until(lambda: node.leases[0].failures > 1)
    assert node.leases[0].values == {}

    node.restart()
    node.vault.unseal()
    async with node.harness.running(session=False):
        await node.until_nothing_is_left()


async def test_task_that_is_removed_during_its_read_leaves_no_lease(node: Node) -> None:
    async with node.harness.running():
        node.assign()
        while not node.leases:  # noqa: ASYNC110 - stops between two iterations of the loop
            await asyncio.sleep(0)

        node.send()

        await node.until_nothing_is_left()


async def test_missing_field_rejects_the_task_and_leaves_no_lease(node: Node) -> None:
    async with node.harness.running():
        node.assign(field="name")

        await node.until(lambda: node.status.State is TaskState.REJECTED)
        assert node.status.Err.startswith('secret user: Vault has no field "name"')
        await node.until_nothing_is_left()


async def test_unknown_signing_key_rejects_the_task_with_advice(node: Node) -> None:
    trust_cluster(node.vault, ECKey.generate_key("P-256").as_pem(private=False).decode())
    async with node.harness.running():
        node.assign()

        await node.until(lambda: node.status.State is TaskState.REJECTED)
        assert "give Vault the output of `skep identity keys" in node.status.Err


async def test_task_without_its_image_takes_no_lease(node: Node) -> None:
    node.harness.executor.pull_error = NoSuchImage("busybox")
    async with node.harness.running():
        node.assign()

        await node.until(lambda: node.status.State is TaskState.REJECTED)
        assert node.harness.credential_files.history == []


async def test_prepared_task_starts_with_new_credentials_if_its_own_have_aged(node: Node) -> None:
    async with node.harness.running():
        node.assign(DesiredState=TaskState.READY)
        await node.until(lambda: node.status.State is TaskState.READY)
        old_user = node.user
        node.vault.write("auth/token/revoke", token=node.leases[0].token)
        node.harness.clock.advance(DUE_S)
        await node.until(lambda: node.status.Err)

        user = await node.start()

        assert (user != old_user, node.status.Message) == (True, "started")
        await node.until(lambda: node.users == {user} and not node.status.Err)


async def test_renewal_that_succeeds_after_refusals_withdraws_the_request_for_a_successor(
    node: Node,
) -> None:
    async with node.harness.running():
        user = await node.start()
        policy = node.vault.read("sys/policies/acl/skep-task")["policy"]
        denial = 'path "sys/leases/renew" { capabilities = ["deny"] }'
        node.vault.write("sys/policies/acl/skep-task", policy=f"{policy}\n{denial}")
        node.harness.clock.advance(DUE_S)
        await node.until(lambda: node.status.Message == LEASE_EXPIRING)

        node.vault.write("sys/policies/acl/skep-task", policy=policy)

        await node.until(lambda: node.status.Message == "started" and not node.status.Err)
        assert (node.user, node.users) == (user, {user})


@pytest.mark.parametrize("labels", [{}, SIGNAL])
async def test_value_that_is_read_again_disturbs_the_task_only_if_it_has_changed(
    node: Node, labels: dict[str, str]
) -> None:
    if "kv/" not in node.vault.read("sys/mounts"):
        node.vault.mount("kv")
    node.vault.write("sys/policies/acl/skep-task", policy='path "kv/*" { capabilities = ["read"] }')
    node.vault.write("kv/db", username="first")
    async with node.harness.running():
        await node.start(paths=("kv/db",), interval="10s", ServiceLabels=labels)
        await node.until(lambda: node.leases[0].number > 2)
        assert node.harness.container.signals == []
        assert not any(r["t"].Message == LEASE_EXPIRING for r in node.harness.manager.reports if r)

        node.vault.write("kv/db", username="second")

        if labels:
            await node.until(lambda: node.user == "second" and node.harness.container.signals)
        else:
            await node.until(lambda: node.status.Message == LEASE_EXPIRING)
