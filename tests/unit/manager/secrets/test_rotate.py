"""Secret rotation: a new version under the same name reaches every service, and rolls back."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace

from manager.networks.operations import add_network, new_ingress_network, remove_network
from manager.orchestrator.core.spec_versions import with_new_spec
from manager.rollouts.core.changes import record_service_change
from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.core.traffic import compute_target_weights
from manager.rollouts.operations import control_rollout
from manager.secrets.kinds import SECRET
from manager.secrets.operations import (
    create_object,
    remove_object,
    update_object,
    update_secret_or_config,
)
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.services.revisions import retry_rollout, roll_back_to_revision
from manager.services.update import update_service
from manager.state.core.transaction import Transaction
from manager.state.objects.network import Network
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import (
    InvalidSpec,
    NetworkUsed,
    PublishedPortTaken,
    ReferencesMissing,
    StaleVersion,
    UsedByServices,
)
from skep.api.types.cluster_networks import (
    EndpointSpec,
    NetworkAttachmentConfig,
    NetworkSpec,
    PortConfig,
)
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import TaskState
from tests.fakes.access import user
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.orchestrator.core.world import job, replicas, spec
from tests.unit.manager.secrets.harness import (
    CANARY,
    change_container,
    roll_back,
    rotate,
    secret_values,
    start,
    wait_for_pause,
    wait_for_tasks,
    with_secret,
)


async def test_new_version_reaches_every_service_and_can_be_rolled_back() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        secret = await create_object(env, SECRET, SecretSpec(Name="key", Data=b"old"))
        service_id = await cluster.create(with_secret(secret.ID))
        await cluster.settle(lambda: secret_values(cluster, service_id) == [b"old"])

        rotated = await rotate_secret_or_config(env, SECRET, "key", b"new", user("ann@host"))

        assert rotated.Services == ["web"]
        await cluster.settle(lambda: secret_values(cluster, service_id) == [b"new"])
        await roll_back_to_revision(env, "web", 1, user("ann@host"))
        await cluster.settle(lambda: secret_values(cluster, service_id) == [b"old"])


async def test_unchanged_content_creates_no_version() -> None:
    """So redeploying a stack restarts nothing."""
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        secret = await create_object(env, SECRET, SecretSpec(Name="key", Data=b"old"))

        again = await rotate_secret_or_config(env, SECRET, "key", b"old", SYSTEM, {"a": "b"})

        assert (again.ID, again.Services) == (secret.ID, [])
        assert cluster.store.view().secrets.require(secret.ID).spec.Labels == {"a": "b"}


@pytest.mark.parametrize("labels", [{}, CANARY], ids=["rollback", "abort"])
@pytest.mark.parametrize("value", [b"two", b"three"])
async def test_rotation_reaches_a_service_that_was_rolled_back(
    labels: dict[str, str], value: bytes
) -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Labels=labels)
        await rotate(cluster, b"two")
        warnings = await roll_back(cluster, service_id)

        assert warnings == ["the service uses an older version of secret key"]
        assert await rotate(cluster, value) == ["web"]
        await cluster.settle(lambda: value in secret_values(cluster, service_id))


async def test_newest_version_stays_while_an_older_one_is_in_use() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster)
        await rotate(cluster, b"two")
        await roll_back(cluster, service_id)

        with pytest.raises(UsedByServices):
            await remove_object(cluster.cluster.env, SECRET, "key")


async def test_new_labels_do_not_detach_an_older_version() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster)
        old_id = cluster.store.view().secrets.find(name="key").id
        await rotate(cluster, b"two")
        old = cluster.store.view().secrets.require(old_id)

        labelled = SecretSpec(Name=old.spec.Name, Labels={"a": "b"})
        await update_object(cluster.cluster.env, SECRET, old_id, old.meta.version_index, labelled)
        await roll_back(cluster, service_id)

        assert await rotate(cluster, b"three") == ["web"]


async def test_rotation_during_a_canary_reaches_both_sides_and_survives_the_abort() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Labels=CANARY, Mode=replicas(2))
        await change_container(cluster, service_id, Image="b")
        await wait_for_pause(cluster, service_id)
        before = cluster.store.view().rollouts.require(service_id)

        await rotate(cluster, b"two")
        running = cluster.running(service_id)
        weights = compute_target_weights(cluster.store.view(), cluster.service(service_id), running)
        await wait_for_tasks(cluster, service_id, {("a", b"two"): 2, ("b", b"two"): 1})

        assert {task.spec.ContainerSpec.Image for task in running if weights[task.id]} == {"a"}
        assert cluster.store.view().rollouts.require(service_id) == before
        await control_rollout(cluster.cluster.env, service_id, RolloutCommand.ABORT)
        await wait_for_tasks(cluster, service_id, {("a", b"two"): 2})


async def test_retry_of_a_rollout_keeps_a_later_rotation() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Labels=CANARY)
        await rotate(cluster, b"two")
        await control_rollout(cluster.cluster.env, service_id, RolloutCommand.ABORT)
        await rotate(cluster, b"three")
        await control_rollout(cluster.cluster.env, service_id, RolloutCommand.ABORT)

        status = await retry_rollout(cluster.cluster.env, service_id, SYSTEM)

        assert status.State == "starting"
        await wait_for_tasks(cluster, service_id, {("a", b"one"): 1, ("a", b"three"): 1})


async def test_failed_update_rolls_back_to_the_value_that_was_rotated_meanwhile() -> None:
    async with service_cluster() as cluster:
        policy = UpdateConfig(Parallelism=1, FailureAction="rollback")
        service_id = await start(cluster, UpdateConfig=policy)
        outcome = TaskState.STARTING
        for agent in cluster.agents.values():
            agent.outcome = lambda task: (
                outcome if task.Spec.ContainerSpec.Image == "bad" else TaskState.RUNNING
            )
        await change_container(cluster, service_id, Image="bad")
        await cluster.settle(lambda: cluster.service(service_id).update_status is not None)

        await rotate(cluster, b"two")
        outcome = TaskState.FAILED

        await wait_for_tasks(cluster, service_id, {("a", b"two"): 1})


async def test_rotation_does_not_run_a_completed_job_again() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        for agent in cluster.agents.values():
            agent.outcome = lambda _: TaskState.COMPLETE
        secret = await create_object(env, SECRET, SecretSpec(Name="key", Data=b"one"))
        service_id = await cluster.create(replace(with_secret(secret.ID), Mode=job(1)))
        run = cluster.service(service_id).job

        rotated = await rotate_secret_or_config(env, SECRET, "key", b"two", SYSTEM)

        assert rotated.Jobs == ["web"]
        assert cluster.service(service_id).job == run
        assert cluster.service(service_id).spec.TaskTemplate.ContainerSpec.Secrets == (
            with_secret(rotated.ID).TaskTemplate.ContainerSpec.Secrets
        )


async def test_rollback_undoes_a_rotation_that_a_stack_deploy_repeated() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster)
        await rotate(cluster, b"two")
        await cluster.change(service_id, cluster.service(service_id).spec)
        await wait_for_tasks(cluster, service_id, {("a", b"two"): 1})

        await roll_back(cluster, service_id)

        await wait_for_tasks(cluster, service_id, {("a", b"one"): 1})


async def test_change_of_status_does_not_make_a_version_stale() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster)
        await rotate(cluster, b"two")
        stale = cluster.service(service_id)
        version = stale.meta.version_index
        await cluster.settle(lambda: cluster.service(service_id).meta.version_index > version)
        scaled = replace(stale.spec, Mode=replicas(2))

        await update_service(cluster.cluster.env, service_id, version, scaled)

        with pytest.raises(StaleVersion):
            await update_service(cluster.cluster.env, service_id, version, stale.spec)


async def test_stable_side_keeps_its_secret_network_and_port() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        overlay = NetworkSpec(Name="net", DriverConfiguration=Driver(Name="overlay"))
        for network in (new_ingress_network(), Network(id="net", spec=overlay)):
            await cluster.store.update(lambda tx, network=network: add_network(tx, network))
        port = EndpointSpec(Ports=[PortConfig(TargetPort=80, PublishedPort=8080)])
        secret = await create_object(env, SECRET, SecretSpec(Name="key", Data=b"one"))
        template = replace(
            with_secret(secret.ID).TaskTemplate, Networks=[NetworkAttachmentConfig(Target="net")]
        )
        bare = replace(spec(replicas(0)), Labels=CANARY)
        service_id = await cluster.create(replace(bare, TaskTemplate=template, EndpointSpec=port))

        def start_rollout(tx: Transaction) -> None:
            """Start it as release 0.2.0 did: an update may no longer remove ports in a rollout."""
            before = tx.services.require(service_id)
            record_service_change(
                tx, before, tx.services.update(with_new_spec(before, bare, tx.now_ns)), ""
            )

        await cluster.store.update(start_rollout)

        with pytest.raises(UsedByServices):
            await remove_object(env, SECRET, "key")
        with pytest.raises(NetworkUsed):
            await remove_network(env, "net")
        with pytest.raises(PublishedPortTaken):
            await cluster.create(replace(bare, Name="other", EndpointSpec=port))


async def test_rollback_to_a_removed_network_is_refused() -> None:
    async with service_cluster() as cluster:
        overlay = NetworkSpec(Name="net", DriverConfiguration=Driver(Name="overlay"))
        await cluster.store.update(lambda tx: add_network(tx, Network(id="net", spec=overlay)))
        attached = spec(replicas(0), Networks=[NetworkAttachmentConfig(Target="net")])
        service_id = await cluster.create(attached)
        await cluster.change(service_id, spec(replicas(0)))
        await remove_network(cluster.cluster.env, "net")

        with pytest.raises(ReferencesMissing, match="network not found: net"):
            await roll_back(cluster, service_id)


async def test_new_stable_task_does_not_join_the_network_that_the_canary_adds() -> None:
    async with service_cluster() as cluster:
        overlay = NetworkSpec(Name="net", DriverConfiguration=Driver(Name="overlay"))
        await cluster.store.update(lambda tx: add_network(tx, Network(id="net", spec=overlay)))
        service_id = await cluster.create(replace(spec(replicas(1)), Labels=CANARY))
        await cluster.settle(lambda: len(cluster.running(service_id)) == 1)
        attached = spec(replicas(2), "b", Networks=[NetworkAttachmentConfig(Target="net")])

        await cluster.change(service_id, replace(attached, Labels=CANARY))

        await cluster.settle(lambda: len(cluster.running(service_id)) == 3)
        joined = [task for task in cluster.running(service_id) if task.networks]
        assert [task.spec.ContainerSpec.Image for task in joined] == ["b"]


async def test_retry_cannot_remove_a_network_from_the_stable_side() -> None:
    async with service_cluster() as cluster:
        overlay = NetworkSpec(Name="net", DriverConfiguration=Driver(Name="overlay"))
        await cluster.store.update(lambda tx: add_network(tx, Network(id="net", spec=overlay)))
        service_id = await cluster.create(replace(spec(replicas(1)), Labels=CANARY))
        await change_container(cluster, service_id, Image="b")
        await control_rollout(cluster.cluster.env, service_id, RolloutCommand.ABORT)
        attached = spec(replicas(1), Networks=[NetworkAttachmentConfig(Target="net")])
        await cluster.change(service_id, attached)
        await cluster.change(service_id, replace(attached, Labels=CANARY))

        with pytest.raises(InvalidSpec, match="the network net"):
            await retry_rollout(cluster.cluster.env, service_id, SYSTEM)


async def test_job_that_waits_for_a_dependency_starts_with_the_rotated_value() -> None:
    async with service_cluster() as cluster:
        secret = await create_object(cluster.cluster.env, SECRET, SecretSpec(Name="key", Data=b"1"))
        waiting = replace(with_secret(secret.ID), Mode=job(1), Labels={"skep.depends_on": "db"})
        service_id = await cluster.create(waiting)
        await cluster.settle(lambda: bool(cluster.tasks(service_id)))

        await rotate(cluster, b"2")
        await cluster.create(replace(spec(replicas(1)), Name="db"))

        def started() -> list[str]:
            tasks = [t for t in cluster.tasks(service_id) if t.desired_state is TaskState.COMPLETE]
            return [task.spec.ContainerSpec.Secrets[0].SecretID for task in tasks]

        await cluster.settle(lambda: bool(started()))
        assert started() == [cluster.store.view().secrets.find(name="key").id]


async def test_new_stable_task_gets_the_registry_credentials_of_its_revision() -> None:
    async with service_cluster(workers=1) as cluster:
        env = cluster.cluster.env
        service_id = (
            await create_service(env, replace(spec(replicas(1)), Labels=CANARY), "old")
        ).ID
        for number in (1, 2):
            version = cluster.service(service_id).meta.version_index
            service_spec = replace(spec(replicas(number), "b"), Labels=CANARY)
            await update_service(env, service_id, version, service_spec, "new")

        await cluster.settle(lambda: len(cluster.running(service_id)) == 3)

        tasks = cluster.agents["w1"].tasks()
        credentials = {(task.Spec.ContainerSpec.Image, task.RegistryAuth) for task in tasks}
        assert credentials == {("a", "old"), ("b", "new")}


async def test_rotation_finds_a_secret_that_the_leader_has_not_applied_yet() -> None:
    async with service_cluster() as cluster:
        creation = create_object(cluster.cluster.env, SECRET, SecretSpec(Name="key", Data=b"one"))

        await asyncio.gather(creation, rotate(cluster, b"two"))

        assert cluster.store.view().secrets.find(name="key").spec.Data == b"two"


async def test_update_finds_a_secret_that_the_leader_has_not_applied_yet() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        first = SecretSpec(Name="key", Data=b"one", Labels={"skep.rotate": "auto"})

        await asyncio.gather(
            create_object(env, SECRET, first),
            update_secret_or_config(env, SECRET, "key", 0, replace(first, Data=b"two"), SYSTEM),
        )

        assert cluster.store.view().secrets.find(name="key").spec.Data == b"two"


async def test_service_that_is_given_the_id_of_an_older_version_gets_a_warning() -> None:
    async with service_cluster() as cluster:
        env, service_id = cluster.cluster.env, await start(cluster)
        old_spec = cluster.service(service_id).spec
        await rotate(cluster, b"two")

        version = cluster.service(service_id).meta.version_index
        updated = await update_service(env, service_id, version, old_spec)
        created = await create_service(env, replace(old_spec, Name="other"))

        expected = ["the service uses an older version of secret key"]
        assert (updated.Warnings, created.Warnings) == (expected, expected)
