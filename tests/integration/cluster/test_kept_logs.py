"""Logs outlive their tasks on real nodes, as docs/reference/logging.md describes it."""

import json

import pytest

from skep.api.compatibility import NEWEST_LEVEL
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import apply_policy, call_as_root, log_in
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.lan_registry import reload_daemon
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.services import (
    create_service,
    load_busybox,
    remove_services,
    wait_for_tasks,
)
from tests.integration.cluster.swarm import create_swarm, leader_of, wait_for_node_state
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

MANAGERS = 2
HAS_TLS = True
FAILING_STACK = """
name: shop
services:
  web:
    image: busybox
    command: [sh, -c, 'echo starting; echo "FATAL: DATABASE_URL is not set" >&2; exit 3']
    deploy: {restart_policy: {condition: none}}
"""


@pytest.fixture
def follower(swarm):
    return swarm[1] if leader_of(swarm[:2]) is swarm[0] else swarm[0]


def read_lines(manager, *args):
    return [json.loads(line) for line in manager.skep(*args, "--format=json").splitlines()]


def read_texts(manager, *args):
    return [line["Text"] for line in read_lines(manager, *args)]


def list_files(host):
    return sorted((host.root / "data" / "kept-logs").glob("*"))


def run_service(manager, name, script, *flags, client=None):
    """Create a service of the stack in its name, and wait until its script has printed `ready`."""
    label = f"com.docker.stack.namespace={name.partition('_')[0]}"
    (client or manager).docker(
        *("service", "create", "-d", "--no-resolve-image", f"--name={name}", *flags),
        *(f"--label={label}", "--stop-grace-period=0s"),
        *("busybox", "sh", "-c", f"{script}; echo ready; exec sleep 1000"),
    )
    [task] = wait_for_tasks(manager, name, 1)
    wait_until(
        lambda: "ready" in manager.docker("service", "logs", "--raw", name).stdout, "its output"
    )
    return task["ID"]


def test_manual_finds_the_crash_of_a_stack_that_a_failed_deploy_has_removed(swarm, follower):
    (shell.home(follower) / "compose.yaml").write_text(FAILING_STACK)
    shell.run(follower, "skep stack deploy --resolve-image never -c compose.yaml", 1)
    at_once = read_texts(follower, "stack", "logs", "--grep=fatal", "shop")
    wait_until(lambda: any(map(list_files, swarm)), "the removal of the container")

    output = shell.run(follower, example("logging.md", "read-kept"))

    assert set(at_once) == {"FATAL: DATABASE_URL is not set"}
    assert "shop_web.1." in output
    assert output.count("FATAL: DATABASE_URL is not set") >= 3
    log = read_lines(follower, "kept-logs", "ls", "--service=shop_web")[0]
    assert (log["ExitCode"], log["Slot"], log["Stack"]) == (3, 1, "shop")
    lines = read_lines(follower, "service", "logs", log["TaskID"][:12])
    assert {(line["Task"], line["Node"], line["Stream"], line["Text"][:5]) for line in lines} == {
        ("shop_web.1", log["Node"], "stdout", "start"),
        ("shop_web.1", log["Node"], "stderr", "FATAL"),
    }
    assert "no such task or service" in shell.run(follower, "docker service logs shop_web", 1)
    assert "has no service db" in shell.run(follower, "skep stack logs shop db", 1)
    follower.skep("compatibility", "set", "0.3.0")
    try:
        assert "stack shop not found" in shell.run(follower, "skep stack logs shop", 1)
        assert "FATAL" in follower.skep("stack", "logs", "--kept", "shop")
    finally:
        follower.skep("compatibility", "set", NEWEST_LEVEL)

    assert "Deleted " in shell.run(follower, example("logging.md", "delete-kept"))

    assert not any(map(list_files, swarm))
    assert "stack shop not found" in shell.run(follower, "skep stack logs shop", 1)


def test_rotated_logs_of_other_nodes_merge_with_running_tasks(swarm, follower):
    on_worker = f"--constraint=node.hostname=={swarm[2].hostname}"
    rotation = ("--log-opt=max-size=20k", "--log-opt=max-file=20", "--log-opt=compress=true")
    script = "for i in 0 1 2 3; do seq $((i*500+1)) $((i*500+500)); sleep 0.3; done"
    old_id = run_service(
        follower, "blog_web", script, on_worker, "--log-driver=json-file", *rotation
    )
    wait_until(lambda: any(swarm[2].root.glob("data/containers/*/*.gz")), "a compressed file")
    remove_services(swarm)
    elsewhere = f"--constraint=node.hostname=={swarm[0].hostname}"
    run_service(follower, "blog_web", "echo 1999; echo 2999; echo 3999; echo end", elsewhere, "-t")
    numbers = [*map(str, range(1, 2001)), "ready"]
    new = ["1999", "2999", "3999", "end", "ready"]

    lines = read_lines(follower, "stack", "logs", "blog")

    assert any(file.suffix == ".gz" for file in list_files(swarm[2]))
    assert [line["Text"] for line in lines] == [*numbers, *new]
    logs = ("service", "logs", "blog_web")
    assert read_texts(follower, *logs, "--tail=2") == ["2000", "ready", "end", "ready"]
    assert read_texts(follower, *logs, "--grep=999", "-n2") == ["999", "1999", "2999", "3999"]
    assert read_texts(follower, *logs, f"--task={old_id}") == numbers
    assert read_texts(follower, *logs, f"--until={lines[-5]['Time'][:26]}Z") == numbers
    assert read_texts(follower, *logs, "--no-kept") == new
    assert len(follower.docker("service", "logs", "--raw", "blog_web").stdout.splitlines()) == len(
        new
    )
    assert swarm[2].get(f"/skep/kept-logs/last-lines?task={old_id}&count=2") == {
        "Lines": ["2000", "ready"]
    }
    assert "running tasks (1) remain" in shell.run(follower, "skep kept-logs rm --stack blog 2>&1")
    remove_services(swarm)


def test_next_owner_of_a_stacks_name_cannot_read_or_delete_its_logs(swarm):
    manager = swarm[0]

    def give_stack_to(owner):
        scopes = [
            AccessScope(Name=name, Stacks=[name, "app"] if name == owner else [name])
            for name in ("red", "blue")
        ]
        grants = [Grant(User=name, Role="deployer", Scope=name) for name in ("red", "blue")]
        grants += [Grant(User=role, Role=role, Scope="red") for role in ("viewer", "operator")]
        apply_policy(manager, AccessPolicy(Scopes=scopes, Grants=grants))

    give_stack_to("red")
    try:
        red, blue, viewer, operator = (
            log_in(manager, name) for name in ("red", "blue", "viewer", "operator")
        )
        task_id = run_service(manager, "app_web", "echo red-password", client=red)
        remove_services(swarm)
        reads = [("stack", "logs", "app"), *(("service", "logs", x) for x in ("app_web", task_id))]

        def count_readable(user):
            return sum("red-password" in user.skep(*read, check=False).stdout for read in reads)

        assert [count_readable(user) for user in (operator, viewer, blue)] == [3, 0, 0]
        assert "lacks the right" in operator.skep("kept-logs", "rm", "--all", check=False).stderr

        give_stack_to("blue")
        run_service(manager, "app_web", "echo blue", client=blue)

        assert [count_readable(user) for user in (red, blue)] == [0, 0]
        assert blue.skep("kept-logs", "ls", "-q").stdout == ""
        assert "Deleted 0 logs" in blue.skep("kept-logs", "rm", "--all").stdout
        assert "red-password" in manager.skep("stack", "logs", "app")
        audit = manager.skep("audit", "--user=operator", "--operation=KeptLogLines")
        assert task_id in audit
    finally:
        remove_services(swarm)
        call_as_root(manager, "DELETE", "/cluster/access")


def test_logs_survive_a_killed_daemon_and_go_when_switched_off_or_the_node_leaves(swarm, follower):
    worker = swarm[2]
    on_worker = f"--constraint=node.hostname=={worker.hostname}"
    reload_daemon(worker, json.loads(example("logging.md", "kept-settings")))
    run_service(follower, "news_web", "echo last words", on_worker)
    create_service(
        follower,
        "news_idle",
        "--label=com.docker.stack.namespace=news",
        f"--constraint=node.hostname=={swarm[0].hostname}",
        "--stop-grace-period=0s",
        "busybox",
        "sleep",
        "1000",
    )
    follower.docker("service", "rm", "news_web")
    worker.crash()
    wait_for_node_state(follower, worker, "Down")

    assert f"missing from {worker.hostname} (down" in shell.run(
        follower, "skep stack logs news 2>&1"
    )
    assert worker.hostname in shell.run(follower, "skep kept-logs rm --service typo", 1)

    worker.start()
    wait_for_node_state(follower, worker, "Ready")
    remove_services(swarm)
    assert read_texts(follower, "stack", "logs", "news") == ["last words", "ready"]

    reload_daemon(worker, {"kept-logs": {"enabled": False}})
    wait_until(lambda: not list_files(worker), "the deletion of the kept logs")
    reload_daemon(worker, {})
    run_service(follower, "news_web", "echo again", on_worker)
    worker.docker("swarm", "leave")
    assert list_files(worker) == []


def test_node_of_the_third_release_is_named_and_its_running_task_is_searched():
    release = cache_release("0.3.0")
    with hosts_on_a_lan(2, UpgradableHost) as hosts:
        manager, old = hosts
        old.change_release(release)
        create_swarm(hosts, managers=1, heartbeat="5s")
        load_busybox(hosts)
        on_manager, on_old = (f"--constraint=node.hostname=={host.hostname}" for host in hosts)
        run_service(manager, "shop_gone", "echo needle 1", on_manager)
        manager.docker("service", "rm", "shop_gone")
        run_service(manager, "shop_old", "echo needle 2", on_old)

        output = shell.run(manager, "skep stack logs --grep needle shop 2>&1").splitlines()

        assert output[0].endswith(f"missing from {old.hostname} (release before 0.4.0)")
        assert [line.partition("| ")[2] for line in output[1:]] == ["needle 1", "needle 2"]
