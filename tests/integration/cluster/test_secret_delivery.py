"""Secret variables and secret drivers, on two managers and a worker of release 0.2.0.

The hosts' exec roots are on a disk. The last test changes the leader.
"""

from __future__ import annotations

import secrets
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.api.plugins.discovery import PluginDirectories
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.services import (
    create_service,
    load_busybox,
    remove_services,
    tasks,
    wait_for_tasks,
)
from tests.integration.cluster.swarm import change_role, create_swarm, wait_for_managers
from tests.manual import shell
from tests.manual.pages import example
from tests.support.secret_plugin import VALUE_PREFIX, SecretPlugin, run_plugin
from tests.support.waiting import wait_until

ENV = "--label=skep.secrets.env."
SLEEP = ("busybox", "sleep", "1000")
# The hosts share the machine's directory of plugins.
DRIVER = f"skep-test-{secrets.token_hex(4)}"

CREATE_WITH_VARIABLE = """\
echo s3cret | docker secret create db-password -
docker service create --detach --name app --secret db-password \
    --label skep.secrets.env.DB_PASSWORD=db-password busybox sleep 1000
"""
CREATE_WITH_DRIVER = """\
docker secret create --driver keeper --label path=shop/api api-key
docker service create --quiet --name api --secret api-key busybox sleep 1000
"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[Cluster]:
    with hosts_on_a_lan(3, UpgradableHost) as hosts:
        hosts[2].program = cache_release("0.2.0")
        create_swarm(hosts, 2, heartbeat="5s")
        load_busybox(hosts)
        yield hosts


@pytest.fixture
def plugin(tmp_path: Path) -> Iterator[SecretPlugin]:
    with run_plugin(PluginDirectories().sockets / f"{DRIVER}.sock", tmp_path / "journal") as plugin:
        yield plugin


def on(host: Host) -> str:
    return f"--constraint=node.hostname=={host.hostname}"


def find_container(swarm: Cluster, service: str, via: int = 0) -> str:
    (task,) = wait_for_tasks(swarm[via], service, 1)
    return str(task["Status"]["ContainerStatus"]["ContainerID"])


def run_in_task(manager: Host, service: str, *command: str) -> str:
    """Run a command in a service's only task, on whichever node; "" if that fails."""
    return manager.docker("exec", f"{service}.1", *command, check=False).stdout


def wait_for_error(manager: Host, service: str, text: str) -> None:
    command = ("service", "ps", "--no-trunc", "--format={{.Error}}", service)
    wait_until(lambda: text in manager.docker(*command).stdout, f"the error {text!r}", 40)


def search_disks(swarm: Cluster, value: str) -> list[str]:
    """Return the files with a value, on the file system of the hosts' directories."""
    command = ["find", *(str(host.root) for host in swarm), "-xdev", "-type", "f"]
    command += ["-exec", "grep", "-lF", value, "{}", "+"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.split()


def test_variable_of_the_manual_reaches_a_service_and_a_stack(swarm: Cluster) -> None:
    manager = swarm[0]
    (shell.home(manager) / "db-password.txt").write_text("from a file\n")
    (shell.home(manager) / "shop.yaml").write_text(example("use-secrets.md", "variable-stack"))

    shell.run(manager, CREATE_WITH_VARIABLE)
    shell.run(manager, "skep deploy -c shop.yaml --stack shop")

    for service, expected in (("app", "s3cret."), ("shop_app", "from a file.")):
        wait_for_tasks(manager, service, 1)
        assert run_in_task(manager, service, "sh", "-c", 'printf %s. "$DB_PASSWORD"') == expected


def test_lines_of_a_secret_are_variables_and_no_plan_prints_a_value(swarm: Cluster) -> None:
    manager, home, value = swarm[0], shell.home(swarm[0]), f"planted-{uuid.uuid4()}"
    quick = """environment: {OWN: own, PLAIN: "${PLAIN}", VERSION: "${V}"}
    stop_signal: KILL
    deploy: {update_config: {monitor: 1ms}, rollback_config: {monitor: 1ms}}
    env_file:"""
    (home / "file.yaml").write_text(example("use-secrets.md", "env-stack", {"env_file:": quick}))
    command = {
        "env_file:": quick,
        "sops -d --output-type json production.enc.env": "cat production.env",
    }
    (home / "command.yaml").write_text(example("secrets.md", "command-stack", command))
    (home / "production.env").write_text(f"\ufeffexport A='{value}\r\n1'\r\nOWN=lost\r\n")
    deploy = f"echo PLAIN={value}-$V > .env; V=$V skep stack deploy --resolve-image never env -c"

    def read_variables() -> str:
        wait_for_tasks(manager, "env_app", 1)
        script = 'echo "$A $OWN $PLAIN"; grep -ac "A=$A" /proc/1/environ'
        return run_in_task(manager, "env_app", "sh", "-c", script).replace(value, "V")

    output = shell.run(manager, f"V=1; {deploy} file.yaml")
    assert read_variables() == "V\n1 own V-1\n2\n"

    output += shell.run(manager, f"echo A={value}-2 | skep secret rotate env_settings -")
    output += shell.run(manager, f"V=2; {deploy} command.yaml")
    assert read_variables() == "V-2 own V-2\n1\n"

    output += shell.run(manager, "skep stack rollback env --dry-run; skep stack rollback env")
    assert read_variables() == "V-2 own V-2\n1\n"  # a random value counts as a credential
    assert run_in_task(manager, "env_app", "sh", "-c", "echo $VERSION") == "1\n"

    output += shell.run(manager, f"echo {value} | skep secret rotate env_settings -", exit_code=1)
    assert value not in output
    for text in (
        "Running cat for secret env_settings",
        "the file's value is outdated and is not deployed",
        "environment.PLAIN: (hidden) -> (hidden)",
        "A rollback would return to revision 1 of stack env.",
        "line 1: expected NAME=value",
    ):
        assert text in output
    container = find_container(swarm, "env_app")
    assert f"A={value}" not in manager.docker("inspect", "env_app", container, check=False).stdout
    manager.docker("stack", "rm", "env")


def test_value_reaches_processes_only_and_survives_a_daemon_crash(swarm: Cluster) -> None:
    manager, host, value = swarm[0], swarm[1], f"planted-{secrets.token_hex(8)}"
    manager.docker("secret", "create", "token", "-", stdin=value.encode())
    check = ("--health-cmd", 'echo "is $TOKEN"; [ "$TOKEN" ]', "--health-interval=300ms")
    create_service(manager, "web", on(host), "--secret=token", f"{ENV}TOKEN=token", *check, *SLEEP)
    container = find_container(swarm, "web")

    host.crash()
    host.start()

    assert f"TOKEN={value}\0" in host.docker("exec", container, "cat", "/proc/1/environ").stdout
    assert host.docker("exec", container, "sh", "-c", "echo $TOKEN").stdout == f"{value}\n"
    health = (
        "inspect",
        "--format={{range .State.Health.Log}}{{.Start}} {{.Output}}{{end}}",
        container,
    )
    before = host.docker(*health).stdout
    wait_until(lambda: host.docker(*health).stdout != before, "a new health check")
    assert host.docker(*health).stdout.strip().endswith("is [secret]")
    assert "secret variable TOKEN" in host.docker("top", container, "axe", check=False).stderr
    wait_for_managers(manager, 2)
    host.docker("exec", "-d", container, "sleep", "1000")
    exec_ids = host.get(f"/containers/{container}/json")["ExecIDs"]
    host.docker("commit", container, "copy")
    host.docker("export", "-o", str(host.root / "export.tar"), container)
    host.docker("save", "-o", str(host.root / "save.tar"), "copy")
    answers = [
        host.docker("inspect", container, "copy").stdout,
        host.docker("top", container).stdout,
        host.docker("events", "--since=0", "--until=0s").stdout,
        manager.docker("service", "inspect", "web").stdout,
        str([tasks(manager, "web"), *(host.get(f"/exec/{id_}/json") for id_ in exec_ids)]),
        subprocess.run(
            ["ps", "-eww", "-o", "args"], capture_output=True, text=True, check=True
        ).stdout,
    ]
    assert [answer for answer in answers if value in answer] == []
    assert search_disks(swarm, value) == []
    assert search_disks(swarm, container) != []


def test_new_value_replaces_a_task_that_otherwise_reloads(swarm: Cluster) -> None:
    manager, name = swarm[0], "K" * 20
    longest = b"x" * ((128 << 10) - len(name) - 2)
    manager.docker("config", "create", "key", "-", stdin=b"old")
    flags = ("--config=key", f"{ENV}{name}=key", "--label=skep.secrets.change-mode=none")
    create_service(manager, "db", *flags, *SLEEP)
    container = find_container(swarm, "db")
    (shell.home(manager) / "key").write_bytes(longest)
    (shell.home(manager) / "longer").write_bytes(longest + b"x")

    assert "the kernel's limit" in shell.run(manager, "skep config rotate key longer", exit_code=1)
    shell.run(manager, "skep config rotate key key")

    wait_until(lambda: find_container(swarm, "db") != container, "a new task", 40)
    assert run_in_task(manager, "db", "sh", "-c", f"echo ${{#{name}}}") == f"{len(longest)}\n"


def test_container_of_an_ended_task_says_why_it_cannot_start(swarm: Cluster) -> None:
    manager = swarm[0]
    manager.docker("secret", "create", "ended", "-", stdin=b"1234")
    flags = ("--secret=ended", f"{ENV}PIN=ended", "--restart-condition=none")
    create_service(manager, "once", on(manager), *flags, *SLEEP)
    container = find_container(swarm, "once")
    files = manager.root / "exec/tasks" / tasks(manager, "once")[0]["ID"]

    manager.docker("kill", container)
    wait_until(lambda: not files.exists(), "the task's files to go", 40)

    assert "its secrets are deleted" in manager.docker("start", container, check=False).stderr


def test_older_node_gets_no_task_with_a_variable(swarm: Cluster) -> None:
    swarm[0].docker("secret", "create", "pin", "-", stdin=b"1234")

    create_service(swarm[0], "old", on(swarm[2]), "--secret=pin", f"{ENV}PIN=pin", *SLEEP)

    wait_for_error(swarm[0], "old", "this task is too new for the Skep version of 1 node")


def test_removed_tasks_leave_no_mounts(swarm: Cluster) -> None:
    for host in swarm:  # `sleep` ignores SIGTERM, and the manual's services have a grace period
        if ids := host.docker("ps", "-q").stdout.split():
            host.docker("kill", *ids, check=False)

    remove_services(swarm)

    for host in swarm:
        wait_until(lambda host=host: not host.leftovers()["bundles"], "the bundles to go")
        assert [mount for mount in host.mounts() if "/containers/" in mount] == []


def test_driver_supplies_old_and_new_nodes_and_outlasts_a_leader(
    swarm: Cluster, plugin: SecretPlugin
) -> None:
    first, second, old = swarm
    commands = CREATE_WITH_DRIVER.replace("keeper", DRIVER)
    shell.run(first, commands.replace("--quiet", f"--detach --stop-grace-period=0s {on(old)}"))
    container = find_container(swarm, "api")
    assert (
        old.docker("exec", container, "cat", "/run/secrets/api-key").stdout == f"{VALUE_PREFIX}-1"
    )
    assert plugin.requests[0]["SecretLabels"] == {"path": "shop/api"}

    plugin.kill()
    create_service(first, "job", on(second), "--secret=api-key", f"{ENV}KEY=api-key", *SLEEP)
    wait_for_error(first, "job", f"driver {DRIVER}: cannot reach the plugin: connection refused")
    change_role(first, "demote", first.hostname)
    wait_for_managers(second, 1)
    plugin.start()

    job = find_container(swarm, "job", via=1)
    assert second.docker("exec", job, "sh", "-c", "echo $KEY").stdout == f"{VALUE_PREFIX}-2\n"
    assert find_container(swarm, "api", via=1) == container
    assert search_disks(swarm, VALUE_PREFIX) == []
