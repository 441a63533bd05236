"""Two teams on one cluster: what `docker` and `skep` show to each, through a follower."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import SKEP, UserClient, apply_policy, log_in
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import running_tasks, wait_for_tasks
from tests.support.waiting import wait_until

MANAGERS = 2
HAS_TLS = True
PASSWORD = "correct-horse"
STACK_FILE = f"""
services:
  app:
    image: busybox
    command: [sh, -c, "echo started; exec sleep 3600"]
    environment: {{PASSWORD: {PASSWORD}}}
    secrets: [key]
    configs: [settings]
    stop_grace_period: 0s
    deploy: {{update_config: {{monitor: 100ms}}}}
secrets: {{key: {{file: password}}}}
configs: {{settings: {{file: password}}}}
"""
POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="web"), AccessScope(Name="web2")],
    Grants=[
        Grant(User="dev", Role="deployer", Scope="web"),
        Grant(User="ops", Role="operator", Scope="web"),
        Grant(User="rival", Role="deployer", Scope="web2"),
    ],
)


@dataclass(frozen=True)
class Users:
    """A deployer and an operator of `web`, and a deployer of `web2`."""

    dev: UserClient
    ops: UserClient
    rival: UserClient


@pytest.fixture(scope="module")
def users(swarm: Cluster) -> Users:
    """Return the users, once each team has deployed its stack, whose task runs on the worker."""
    leader, follower, _ = swarm
    apply_policy(leader, POLICY)
    with ThreadPoolExecutor() as pool:
        users = Users(*pool.map(lambda name: log_in(follower, name), ("dev", "ops", "rival")))
    path = follower.root / "stack.yml"
    path.write_text(STACK_FILE)
    path.with_name("password").write_text(PASSWORD)
    flags = ("stack", "deploy", "--detach", "--resolve-image", "never", "-c", str(path))
    users.dev.skep(*flags, "web")
    users.rival.docker(*flags, "web2")
    for name in ("web_app", "web2_app"):
        wait_for_tasks(leader, name, 1)
    return users


def run_all(user: UserClient, commands: list[str], *, check: bool = True) -> dict[str, str]:
    """Return the output and the errors of each command."""

    def run(command: str) -> str:
        program, *args = command.split()
        result = (user.skep if program == "skep" else user.docker)(*args, check=check)
        assert check or result.returncode, command
        return result.stdout + result.stderr

    with ThreadPoolExecutor(3) as pool:
        return dict(zip(commands, pool.map(run, commands), strict=True))


def test_commands_show_only_the_users_stack(users: Users, swarm: Cluster) -> None:
    outputs = run_all(
        users.dev,
        [
            "docker stack ls",
            "docker stack ps web",
            "docker service ls",
            "docker service logs web_app",
            f"docker node ps {swarm[2].hostname}",
            "docker network ls",
            "docker network inspect --verbose web_default",
            "docker secret ls",
            "docker inspect web_key",
            "docker config ls",
            "skep stack ls",
            "skep secret usage",
            "skep top",
            "skep events --since 1h --no-follow",
        ],
    )

    assert [command for command, text in outputs.items() if "web" not in text] == []
    assert [command for command, text in outputs.items() if "web2" in text] == []
    assert users.dev.request("GET", "/cluster/overview")[1]["Services"] == 1


def test_another_scopes_objects_are_refused(users: Users) -> None:
    outputs = run_all(
        users.dev,
        [
            "docker service inspect web2_app",
            "docker service logs web2_app",
            "docker service rm web2_app",
            "docker exec web2_app.1 true",
            "docker config inspect web2_settings",
            "docker network inspect web2_default",
            "skep stack status web2",
        ],
        check=False,
    )

    assert {c: text for c, text in outputs.items() if "dev lacks the right" not in text} == {}


def test_operator_sees_no_values_and_keeps_them_in_updates(users: Users, swarm: Cluster) -> None:
    (task,) = running_tasks(swarm[0], "web_app")
    targets = ["/services/web_app", "/containers/web_app.1/json", f"/containers/{task['ID']}/json"]
    for target in targets:
        text = json.dumps(users.ops.request("GET", target))
        assert ("PASSWORD=(hidden)" in text, PASSWORD in text) == (True, False), target

    users.ops.docker("service", "update", "--detach", "--force", "web_app")
    users.ops.docker("service", "scale", "--detach", "web_app=2")

    def is_replaced() -> bool:
        ids = [running["ID"] for running in running_tasks(swarm[0], "web_app")]
        return len(ids) == 2 and task["ID"] not in ids

    wait_until(is_replaced, "two new tasks", 60)
    output = users.dev.docker("exec", "web_app.2", "sh", "-c", "echo $PASSWORD").stdout
    assert output == f"{PASSWORD}\n"
    refusal = users.ops.docker("service", "update", "-d", "--env-add=A=1", "web_app", check=False)
    assert "lacks the right 'update service'" in refusal.stderr


def test_revocation_ends_the_streams_of_a_manager(users: Users, swarm: Cluster) -> None:
    commands = [
        ("docker", "exec", "-i", "web2_app.1", "sh", "-c", "echo started; exec cat"),
        ("docker", "service", "logs", "--follow", "web2_app"),
        (*SKEP, "events", "--since", "1h"),
    ]
    processes = [users.rival.start(*command) for command in commands]
    try:
        assert all(process.stdout and process.stdout.readline() for process in processes)

        apply_policy(swarm[0], AccessPolicy(Scopes=POLICY.Scopes, Grants=POLICY.Grants[:2]))

        wait_until(lambda: all(p.poll() is not None for p in processes), "the streams to end")
    finally:
        for process in processes:
            with process:
                process.kill()
