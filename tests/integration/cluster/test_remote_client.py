"""`skep` from another machine: cli.md, through a follower's TLS port and a real sshd."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.integration.cluster.access import connect
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.services import (
    create_service,
    load_busybox,
    running_tasks,
    wait_for_tasks,
)
from tests.integration.cluster.sshd import SSHD, serve_ssh
from tests.integration.cluster.swarm import create_swarm, leader_of
from tests.manual import shell
from tests.manual.pages import example
from tests.support.certificates import make_certificates
from tests.support.loopback_dashboard import PageClient
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(SSHD is None, reason="needs sshd")
TLS_ADDRESS = "tcp://127.0.0.1:2376"
CANARY = [
    f"--label=skep.rollout.{label}"
    for label in ("strategy=canary", "steps=50:pause,100", "bake=0s")
]


@dataclass
class Laptop:
    """A shell that knows the contexts `prod` (ssh) and `prod-tls`, and has no local daemon."""

    swarm: Cluster
    home: Path
    path: str
    node_programs: Path
    """The PATH of ssh sessions."""

    def start(self, commands: str) -> subprocess.Popen[str]:
        setup = (
            f"rm /run/skep.sock; unset DOCKER_HOST DOCKER_CONFIG; cd {self.home}\n"
            f"export HOME={self.home} PATH={self.path}:$PATH\n"
        )
        return shell.start(self.swarm[1], setup + commands)

    def run(self, commands: str, exit_code: int = 0) -> str:
        return shell.finish(self.start(commands), exit_code)


@pytest.fixture(scope="module")
def laptop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Laptop]:
    home, programs = tmp_path_factory.mktemp("home"), tmp_path_factory.mktemp("node")
    make_certificates(home)
    (home / "certs").mkdir()
    for source, name in (("ca", "ca"), ("client", "cert"), ("client-key", "key")):
        shutil.copy(home / f"{source}.pem", home / f"certs/{name}.pem")
    (programs / "docker").symlink_to(str(shutil.which("docker")))
    (programs / "skep").symlink_to(Path(sys.executable).with_name("skep"))
    with hosts_on_a_lan(3) as hosts:
        hosts[1].flags = (
            *hosts[1].flags, "--host", TLS_ADDRESS, "--tlsverify", f"--tlscacert={home}/ca.pem",
            f"--tlscert={home}/server.pem", f"--tlskey={home}/server-key.pem",
        )  # fmt: skip
        create_swarm(hosts, managers=3, heartbeat="5s")
        load_busybox(hosts)
        session = {"PATH": str(programs), "HOME": str(programs), "DOCKER_HOST": hosts[1].url}
        with serve_ssh(hosts[1], tmp_path_factory.mktemp("ssh"), session) as ssh_directory:
            laptop = Laptop(hosts, home, str(ssh_directory), programs)
            ssh = {"admin@node1/run/skep.sock": f"root@node1{hosts[1].socket}"}
            laptop.run(example("cli.md", "ssh-context", ssh))
            laptop.run(example("cli.md", "tls-context", {"tcp://node1:2376": TLS_ADDRESS}))
            yield laptop


def start_canary(laptop: Laptop, name: str) -> None:
    manager = laptop.swarm[1]
    create_service(manager, name, "--replicas=2", *CANARY, "busybox", "sleep", "1d")
    wait_for_tasks(manager, name, 2)
    manager.docker("service", "update", "-d", "--env-add", "VERSION=2", name)


def test_ci_job_promotes_a_canary_over_tls(laptop: Laptop) -> None:
    start_canary(laptop, "web")

    output = laptop.run(example("cli.md", "ci", {"tcp://node1:2376": TLS_ADDRESS}))
    listing = laptop.run(example("cli.md", "formats"))

    assert "completed" in output
    assert "web" in laptop.run("skep service history web --format '{{.Spec.Name}}'")
    assert "HOSTNAME   LAG" in listing


def test_rollback_of_a_global_service_can_be_awaited(laptop: Laptop) -> None:
    manager = laptop.swarm[1]
    create_service(
        manager,
        "agent",
        "--mode=global",
        "--update-parallelism=0",
        "--update-monitor=1ms",
        "--rollback-parallelism=0",
        "--rollback-monitor=1ms",
        "busybox",
        "sleep",
        "1d",
    )
    wait_for_tasks(manager, "agent", 3)
    manager.docker("service", "update", "-d", "--env-add", "VERSION=2", "agent")
    laptop.run("skep rollout status --watch agent")

    output = laptop.run("skep service rollback agent --to 1 --watch")

    assert output.endswith("3 of 3 tasks are up to date\n")
    assert not any(
        task["Spec"]["ContainerSpec"].get("Env") for task in running_tasks(manager, "agent")
    )


def test_docker_plugin_follows_dockers_flags(laptop: Laptop) -> None:
    start_canary(laptop, "plugin")
    laptop.run(example("cli.md", "plugin"))
    tls = "--tlsverify --tlscacert ca.pem --tlscert client.pem --tlskey client-key.pem"

    laptop.run("docker --context prod-tls rollout status --until-paused plugin")

    assert "promote-full" in laptop.run("docker __complete rollout prom")
    assert "plugin" in laptop.run(f"docker -H {TLS_ADDRESS} {tls} rollout ls -q").split()
    assert "does not exist" in laptop.run("DOCKER_CONTEXT=gone skep rollout abort plugin", 1)
    laptop.run("docker rollout abort plugin; docker rollout status --watch plugin", exit_code=1)
    assert laptop.run("docker rollout status -q plugin") == "aborted\n"


@pytest.mark.parametrize("context", ["prod", "prod-tls"])
def test_backup_rotation_and_doctor_work_remotely(context: str, laptop: Laptop) -> None:
    output = laptop.run(f"""
        export DOCKER_CONTEXT={context}
        echo old | docker secret create {context} -
        echo new | skep secret rotate {context} -
        skep backup {context}.bak --key-file {context}.key
        skep cluster verify {context}.bak --key-file {context}.key
        skep doctor || true
    """)

    assert "has a new version" in output
    assert "can be restored" in output
    assert "checked only by `skep doctor` on the node" in output


@pytest.mark.parametrize("context", ["prod", "prod-tls"])
def test_stream_carries_both_directions_and_half_closes(context: str, laptop: Laptop) -> None:
    node = laptop.swarm[1]
    node.docker("run", "-d", "--name", context, "--network=none", "busybox", "sleep", "1d")
    data = os.urandom(1 << 20).hex().encode()
    (laptop.home / "input").write_bytes(data)
    code = f"""
import sys, threading
from argparse import Namespace
from skep.client.connection.api_client import connect
api = connect(Namespace(context="{context}", host=None, docker_config=None))
config = dict(Cmd=["cat"], AttachStdin=True, AttachStdout=True)
exec_id = api.post("/containers/{context}/exec", dict, body=config)["Id"]
with api.hijack("POST", f"/exec/{{exec_id}}/start", body={{}}) as stream:
    send = lambda: (stream.sendall(sys.stdin.buffer.read()), stream.close_write())
    threading.Thread(target=send).start()
    sys.stdout.buffer.writelines(iter(lambda: stream.recv(65536), b""))
"""

    laptop.run(f"python -c '{code}' <input >output")

    frames, received = memoryview((laptop.home / "output").read_bytes()), bytearray()
    while frames:
        end = 8 + int.from_bytes(frames[4:8])
        received += frames[8:end]
        frames = frames[end:]
    assert received == data


@contextmanager
def open_dashboard(laptop: Laptop, flag: str) -> Iterator[PageClient]:
    command = example("cli.md", "dashboard", {"--context prod": flag})
    process = laptop.start(f"exec {command.strip()} --no-open")
    try:
        address = next(line for line in process.stdout if line.startswith("http://"))
        page = PageClient(address, lambda port: connect(laptop.swarm[1], port, "127.0.0.1"))
        page.log_in()
        yield page
    finally:
        process.terminate()
        output = shell.finish(process, exit_code=130)
    assert output == ""


@pytest.mark.parametrize("context", ["prod", "prod-tls"])
def test_dashboard_relays_events_and_a_terminal(context: str, laptop: Laptop) -> None:
    node, name = laptop.swarm[1], f"dashboard-{context}"
    config = {"Cmd": ["sh"], "Tty": True, "AttachStdin": True, "AttachStdout": True}
    placement = f"--constraint=node.hostname=={laptop.swarm[2].hostname}"
    with open_dashboard(laptop, f"--context {context}") as page:
        with page.open_stream("/cluster/event-stream") as events:
            assert events.read_status() == {"Status": 200}
            create_service(node, name, placement, "busybox", "sleep", "1d")
            events.read_until(name.encode())
        wait_for_tasks(node, name, 1)
        exec_id = page.call(f"POST /containers/{name}.1/exec", config).json()["Id"]
        with page.open_stream(f"/exec/{exec_id}/start") as terminal:
            assert terminal.read_status() == {"Status": 200}
            terminal.send(b"echo is-$((6 * 7)); exit\n")
            output, close_code = terminal.read_to_end()

    assert b"is-42" in output
    assert close_code == 1000


def test_ssh_reaches_a_node_without_the_docker_command(laptop: Laptop) -> None:
    docker, skep = laptop.node_programs / "docker", laptop.node_programs / "skep"
    command = "skep -H ssh://root@node1 cluster status --format json"
    docker.rename(f"{docker}.hidden")
    try:
        members = [json.loads(line) for line in laptop.run(command).splitlines()]
        skep.unlink()
        error = laptop.run(command, exit_code=1)
    finally:
        os.rename(f"{docker}.hidden", docker)

    assert len(members) == 3
    assert "has neither docker nor skep" in error


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("-H ssh://root@stranger", "cannot log in to ssh://root@stranger"),
        ("-H ssh://root@node1:23", "Connection refused"),
        ("-H ssh://root@node1/nonexistent.sock", "/nonexistent.sock"),
        (f"-H {TLS_ADDRESS}", "--tlsverify"),
        (f"-H {TLS_ADDRESS} --tlsverify", "cannot use the TLS file"),
        (f"-H {TLS_ADDRESS} --tlsverify --tlscacert ca.pem", "client certificate"),
        (f"-H {TLS_ADDRESS} --tlsverify --tlscacert below.pem", "cannot verify the certificate"),
    ],
)
def test_failed_connection_names_its_cause(flags: str, message: str, laptop: Laptop) -> None:
    assert message in laptop.run(f"skep {flags} rollout ls", exit_code=1)


def test_wait_over_ssh_survives_the_loss_of_the_leader(laptop: Laptop) -> None:
    start_canary(laptop, "survivor")
    laptop.run("skep rollout status --until-paused survivor")
    watch = laptop.start("skep rollout status --timeout 90s survivor")
    watch.stdout.readline()

    leader_of(laptop.swarm).kill_manager()
    laptop.run("until skep -c prod-tls rollout promote survivor; do sleep 0.2; done")

    assert "completed" in shell.finish(watch)


def test_dashboard_starts_without_a_quorum_and_survives_a_restart(laptop: Laptop) -> None:
    """The last test of this file: it leaves the cluster without a quorum."""
    first, node, third = laptop.swarm
    first.crash()
    third.crash()
    with open_dashboard(laptop, f"-H {node.url}") as page:
        assert page.call("GET /cluster/status").status == 200

        node.kill()
        assert page.call("GET /cluster/status").status == 502
        node.start()

        wait_until(lambda: page.call("GET /cluster/status").status == 200, "the manager")
