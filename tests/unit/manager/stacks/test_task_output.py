"""A failed deploy keeps the last output of its failed tasks."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.stacks.progress.failed_tasks import MAX_TASKS, TaskOutput, describe_failed_task
from manager.stacks.status import inspect_stack, list_stacks
from manager.stacks.task_output import TIMEOUT_S, add_health_output
from manager.state.core.secret_references import replace_version_ids
from manager.state.objects.secret import Secret
from skep.api.access.redactor import hide_values
from skep.api.types.deploys.stacks import DeployState, FailedTask, StackStatus
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import TaskState
from tests.stateful.invariants import live_tasks
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack

FATAL = "FATAL: DATABASE_URL is not set"


@pytest.fixture(autouse=True)
def _write_log(shop: Shop) -> None:
    shop.leader.tunnels.log = f"starting\n{FATAL}\n".encode()


def list_failed(shop: Shop, number: int = 0) -> list[FailedTask]:
    return inspect_stack(shop.env, "shop", number).FailedTasks


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "broken",
    [
        service("api", BROKEN),
        service("api", BROKEN, update=UpdateConfig(Parallelism=1, FailureAction="rollback")),
        service("api", BROKEN, labels=CANARY),
        service("new", BROKEN),
        service("new", BROKEN, job(1)),
    ],
)
def test_revision_keeps_the_log_of_the_failed_service_only(shop: Shop, broken) -> None:
    shop.deploy(stack(service("web"), service("api")))

    assert shop.deploy(stack(service("web", "v2"), broken)) is DeployState.ROLLED_BACK

    (task,) = list_failed(shop)
    assert task.Name.startswith(f"{broken.Name}.")
    assert (task.Node[:5], task.Log, task.Note) == ("host-", f"starting\n{FATAL}", "")
    assert list_stacks(shop.env)[0].FailedTasks == []


def test_log_outlasts_the_services_the_leader_and_the_next_deploy(shop: Shop) -> None:
    shop.leader.tunnels.failed_check = "connection refused\n"
    shop.deploy(stack(service("web", BROKEN)))
    shop.replace_leader(1, from_snapshot=True)

    shop.deploy(stack(service("web")))

    (task,) = list_failed(shop, 1)
    assert (task.Log.endswith(FATAL), task.HealthOutput) == (True, "connection refused")
    assert list_failed(shop) == []


def test_reader_without_the_right_to_logs_sees_no_output(shop: Shop) -> None:
    shop.leader.tunnels.failed_check = FATAL
    shop.deploy(stack(service("web", BROKEN)))

    assert FATAL not in repr(hide_values(inspect_stack(shop.env, "shop")))


def test_secret_enters_the_log_of_the_managers_only_as_a_secret(shop: Shop) -> None:
    shop.leader.tunnels.log = b"cannot log in with hunter2!\n"

    shop.deploy(stack(service("web", BROKEN, secrets=("shop_key",)), key=b"hunter2\n"))

    assert list_failed(shop)[0].Log == "cannot log in with ***!"
    assert not any(b"with hunter2" in data for _, data in shop.leader.log.entries)


@pytest.mark.parametrize(
    "fields",
    [
        {"Driver": {"Name": "plugin"}},
        {"Driver": {"Name": "vault"}, "Labels": {"skep.vault.mode": "leased"}},
        {"Data": b"x" * 100_000},
    ],
)
def test_output_is_not_kept_if_a_secret_cannot_be_masked(shop: Shop, fields: dict) -> None:
    shop.deploy(stack(service("web", secrets=("shop_key",)), key=b"1"))
    task = live_tasks(shop.view, shop.get("web"))[0]
    spec = msgspec.convert({"Name": "other", **fields}, SecretSpec)
    secret = Secret(id="other", spec=spec)
    shop.call(shop.leader.store.update(lambda tx: tx.secrets.create(secret)))
    task = replace(
        task,
        spec=replace_version_ids(task.spec, {shop.view.secrets.find(name="shop_key").id: "other"}),
    )

    record = describe_failed_task(shop.view, task, TaskOutput(b"password", b"password"))

    assert (record.Log, record.HealthOutput) == ("", "")
    assert record.Note.startswith("its output is not kept: ")


def test_silent_nodes_delay_the_rollback_only_briefly(shop: Shop) -> None:
    shop.leader.tunnels.is_silent = True
    shop.deploy(stack(service("web", labels=CANARY)))
    shop.deploy(stack(service("web", "v2", labels=CANARY)))

    shop.control("web", RolloutCommand.ABORT)
    shop.wait(TIMEOUT_S + 0.5)

    assert shop.revision.State is not DeployState.DEPLOYING
    assert [task.Note for task in list_failed(shop)] == [
        "its log is missing: no response within 5 s"
    ]


def test_output_of_a_removed_container_comes_from_its_kept_log(shop: Shop) -> None:
    shop.leader.tunnels.status, shop.leader.tunnels.kept_lines = 404, ["starting", FATAL]

    shop.deploy(stack(service("web", BROKEN)))

    assert list_failed(shop)[0].Log == f"starting\n{FATAL}"


def test_removed_container_does_not_stop_the_rollback(shop: Shop) -> None:
    shop.leader.tunnels.status = 404

    assert shop.deploy(stack(service("web", BROKEN))) is DeployState.ROLLED_BACK
    assert list_failed(shop)[0].Note == "its log is missing: its container was removed"


def test_job_that_hangs_until_the_deadline_leaves_its_log(shop: Shop) -> None:
    for agent in shop.agents.values():
        agent.planned_exits["hangs"] = 10_000, TaskState.COMPLETE

    shop.deploy(stack(service("web"), service("m", "hangs", job(1))), Deadline=20 * 10**9)

    assert [task.Name.partition(".")[0] for task in list_failed(shop)] == ["shop_m"]


def test_failed_rollback_adds_its_own_tasks(shop: Shop) -> None:
    shop.deploy(stack(service("web", update=UpdateConfig(Parallelism=0))))
    shop.crashing_images.add("v1")

    assert shop.deploy(stack(service("web", BROKEN))) is DeployState.ROLLBACK_FAILED
    assert len({task.Name for task in list_failed(shop)}) == 2


def test_number_of_tasks_is_bounded(shop: Shop) -> None:
    shop.deploy(stack(*(service(f"s{number}", BROKEN) for number in range(8))))

    assert len(list_failed(shop)) == MAX_TASKS


def test_failed_smoke_test_comes_before_the_task_that_it_has_tested(shop: Shop) -> None:
    labels, smoke = CANARY | {"skep.rollout.smoke": "smoke"}, service("smoke", BROKEN, job(1))
    shop.deploy(stack(service("web", labels=labels), smoke))

    shop.deploy(stack(service("web", "v2", labels=labels), smoke))

    assert [task.Name.partition(".")[0] for task in list_failed(shop)] == ["shop_smoke", "shop_web"]


def read_starting_status(shop: Shop, labels=None) -> StackStatus:
    shop.deploy(stack(service("web", labels=labels)))
    shop.leader.tunnels.failed_check = "curl: not found"
    for agent in shop.agents.values():
        agent.start_times_s["v2"] = 60
    shop.start(stack(service("web", "v2", labels=labels)))
    shop.wait(10)
    status, now_ns = inspect_stack(shop.env, "shop"), shop.clock.now_ns()
    return shop.call(add_health_output(status, shop.view, now_ns, shop.leader.tunnels.open))


@pytest.mark.parametrize("labels", [{}, CANARY])
def test_starting_service_has_its_last_health_check_for_readers_of_logs(shop: Shop, labels):
    status = read_starting_status(shop, labels)

    assert status.Services[0].HealthOutput == "curl: not found"
    assert b"curl" not in msgspec.json.encode(hide_values(status))


def test_status_does_not_wait_for_a_silent_node(shop: Shop) -> None:
    shop.leader.tunnels.is_silent = True

    assert read_starting_status(shop).Services[0].HealthOutput is msgspec.UNSET
