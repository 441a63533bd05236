"""Ten faults of the shop. `skep status` and the command that it suggests must explain each one."""

import json
from contextlib import ExitStack, contextmanager

import pytest

from tests.integration.application.customer import Customer
from tests.integration.application.deployment import prepare_deployment
from tests.integration.cluster.swarm import leader_of
from tests.integration.cluster.webhook_receiver import run_receiver
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.timeout(900)]

TIMEOUT_S = 240
OVERRIDE = """
services:
  web:
    x-skep: {http: {port: 8000}, secrets: {change-mode: none}}
    deploy: {placement: {constraints: [node.hostname == HOME]}}
  worker:
    x-skep: {secrets: {change-mode: none}}
    deploy:
      placement: {constraints: [node.hostname == HOME]}
      resources: {limits: {memory: 64M}}
  db: {deploy: {placement: {constraints: [node.hostname == HOME]}}}
  redis: {deploy: {placement: {constraints: [node.hostname == HOME]}}}
volumes:
  uploads: {driver_opts: {type: tmpfs, device: tmpfs, o: size=64m}}
"""
# On a busy machine an ordinary order can take over a second, and then only 10 s count as slow.
SLOW_INSERTS = """
create function wait() returns trigger language plpgsql as 'begin perform pg_sleep(11); return new; end';
create trigger wait before insert on orders for each row execute function wait()
"""  # noqa: E501


@pytest.fixture(scope="module")
def shop():
    with prepare_deployment() as shop, ExitStack() as stack:
        override = OVERRIDE.replace("HOME", shop.manager.hostname)
        (shop.laptop / "compose.override.yaml").write_text(override)
        shop.push("1")
        shop.run(example("from-compose.md", "first"))
        for number in range(3):
            customer = Customer([shop.manager.address], first_number=(number + 1) * 10**6)
            stack.enter_context(customer.shop(shop.netns))
        wait_until(lambda: len(customer.acknowledged) > 100, "ordinary traffic", TIMEOUT_S)
        assert list_problems(shop) == []
        yield shop


def list_problems(shop, name=None):
    problems = json.loads(shop.run("skep status --format json 2>/dev/null || true"))["Problems"]
    return [problem for problem in problems if name in (None, problem["Name"])]


def explain(shop, name, reasons, *texts):
    """Wait until `skep status` and the command of a finding show all texts; return the finding."""

    def find_explained():
        for problem in list_problems(shop, name):
            if problem["Reason"] in reasons.split():
                output = shop.run("skep status || true") + shop.run(problem["Command"])
                print(output)  # noqa: T201 - pytest shows it after a failure
                if all(text in output for text in texts):
                    found.append(problem)
        return found

    found = []
    wait_until(find_explained, f"{name} to be explained by {texts}", TIMEOUT_S)
    return found[0]


@contextmanager
def web_fault(shop, plant, repair):
    """Plant a fault once the web server has no finding, and repair it after the block."""
    wait_until(lambda: not list_problems(shop, "shop_web"), "a healthy web server", TIMEOUT_S)
    shop.run(plant)
    try:
        yield
    finally:
        shop.run(repair)


@contextmanager
def worker_fault(shop, script, *flags):
    update = "docker service update -d --update-failure-action continue"
    shop.run(f"{update} {' '.join(flags)} --args \"sh -c '{script}'\" shop_worker")
    try:
        yield
    finally:
        shop.run("docker service rollback -d shop_worker")


def psql(sql):
    return f'docker exec shop_db.1 psql -U postgres -XAtq shop -c "{sql}"'


def test_slow_query(shop):
    with web_fault(shop, psql(SLOW_INSERTS), psql("drop trigger wait on orders")):
        explain(shop, "shop_web", "slow-responses", "POST")


def test_leaking_worker(shop):
    with worker_fault(shop, "shop worker & sleep 8; exec tail /dev/zero"):
        explain(shop, "shop_worker", "out-of-memory crash-loop exited", "memory", "64")


def test_wrong_password_is_named_and_sent_once(shop):
    rotate = "skep secret rotate shop_database_url"
    wrong = f"echo postgres://shop_a:wrong@db/shop | {rotate} - || true"
    with run_receiver(leader_of(shop.machines), shop.laptop) as receiver:
        address = f"{receiver.address}/on-call\n{(shop.laptop / 'ca.pem').read_text()}"
        (shop.laptop / "webhook-address.txt").write_text(address)
        with web_fault(shop, wrong, f"{rotate} database-url.txt"):
            shop.run(example("watch-a-cluster.md", "notify"))
            problem = explain(shop, "shop_web", "error-rate", "password authentication failed")
            wait_until(lambda: receiver.list_events("/on-call", "shop_web"), "the notification")
        wait_until(lambda: receiver.list_events("/on-call", "shop_web")[1:], "its end", TIMEOUT_S)
        shop.run("skep cluster label skep.notify.secret=")

    assert "shop_database_url" in problem["After"]
    assert receiver.list_events("/on-call", "shop_web") == ["problem", "resolved"]
    assert "password authentication" not in str(receiver.requests("/on-call"))


def test_full_volume(shop):
    in_web = "docker exec shop_web.1"
    fill = f"{in_web} dd if=/dev/zero of=/uploads/film bs=1M || true"
    with web_fault(shop, fill, f"{in_web} rm /uploads/film"):
        explain(shop, "shop_web", "error-rate", "No space left on device")


def test_worker_that_lacks_a_setting_and_crashes_later(shop):
    with worker_fault(shop, "shop worker & sleep 12; echo FATAL: SMTP_HOST is not set >&2; exit 1"):
        problem = explain(shop, "shop_worker", "crash-loop exited", "SMTP_HOST is not set")

    assert "shop_worker" in problem["After"] or "update" in problem["After"]


def test_missing_table(shop):
    rename = "alter table {} rename to {}".format
    with web_fault(shop, psql(rename("orders", "old")), psql(rename("old", "orders"))):
        explain(shop, "shop_web", "error-rate", 'relation "orders" does not exist')


def test_failed_nightly_job(shop):
    image = shop.manager.get("/services/shop_web")["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]
    shop.run(
        "docker service create -d --name invoices --mode replicated-job --restart-condition none "
        "--label 'skep.schedule=* * * * *' --network shop_default "
        f"--secret source=shop_database_url,target=database_url {image} shop sql 'table invoices'"
    )

    explain(shop, "invoices", "job-failed", 'relation "invoices" does not exist')

    shop.run("docker service rm invoices")


def test_queue_that_was_scaled_to_zero(shop):
    scale = "docker service scale -d shop_redis="
    with web_fault(shop, f"{scale}0", f"{scale}1"):
        explain(shop, "shop_web", "error-rate", "shop_redis")


def test_failing_health_check(shop):
    check = "--health-cmd 'echo the queue is stuck; exit 1' --health-interval 1s"
    with worker_fault(shop, "exec shop worker", check):
        explain(shop, "shop_worker", "start-delayed unhealthy", "the queue is stuck")


def test_lost_node(shop):
    machine = shop.machines[2]
    machine.power_off()

    explain(shop, machine.hostname, "node-down", f"node/{machine.hostname}: down")
