"""The examples of rollouts.md on three nodes, with the docker command and Prometheus."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import kill_all
from tests.integration.cluster.services import remove_services, running_tasks, wait_for_tasks
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.task_networks import try_http_get
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.skipif(not shutil.which("prometheus"), reason="needs prometheus"),
    pytest.mark.timeout(600),
]

# Answers with its version, and counts requests. The version `bad` answers with status 500.
RESPONSE_SCRIPT = rb"""#!/bin/sh
read -r _ path _
while read -r line && [ ${#line} -gt 1 ]; do :; done
status="200 OK" body=$VERSION errors=0
if [ "$path" = /metrics ]; then
    requests=$(wc -c < /requests)
    [ $VERSION != bad ] || errors=$requests
    body="requests_total $requests\nerrors_total $errors"
else
    printf x >> /requests
    [ $VERSION != bad ] || status="500 Broken"
fi
printf "HTTP/1.0 $status\r\nContent-Type: text/plain\r\n\r\n$body\n"
"""
# The version `crash` exits immediately. The version `slow` listens once a file exists.
SERVER_SCRIPT = b"""#!/bin/sh
[ $VERSION != crash ] || exit 1
while [ $VERSION = slow ] && [ ! -e /go ]; do sleep 0.1; done
: > /requests
exec nc -ll -p 80 -e /answer
"""
VERSIONS = ("1", "2", "3", "4", "bad", "crash", "slow")
PASSING_GATE = "paused (waits to be promoted)"

ATTACHED_UPDATES = """\
docker service update --quiet --image web:2 store_api
VERSION=3 docker stack deploy --quiet --detach=false -c stack.yml store
"""


@pytest.fixture(scope="module", autouse=True)
def _images(swarm: Cluster) -> None:
    layers = [
        busybox_layer(),
        make_layer([ImageFile("answer", RESPONSE_SCRIPT), ImageFile("serve", SERVER_SCRIPT)]),
    ]
    config = {"Cmd": ["/serve"], "StopSignal": "SIGKILL"}
    archive = docker_archive(
        [
            ImageSpec([f"web:{name}"], layers, {**config, "Env": ["PATH=/bin", f"VERSION={name}"]})
            for name in VERSIONS
        ]
    )
    for host in swarm:
        host.docker("load", stdin=archive)


@pytest.fixture
def manager(swarm: Cluster) -> Iterator[Host]:
    yield swarm[0]
    swarm[0].revive()
    remove_services(swarm)
    swarm[0].docker("network", "rm", "shop", check=False)


def prometheus_archive() -> bytes:
    """Return an image with this machine's Prometheus, under the name of the official one."""
    binary = shutil.which("prometheus")
    ldd_output = subprocess.run(["ldd", binary], capture_output=True, text=True, check=False).stdout
    paths = [binary, *re.findall(r"/\S+", ldd_output)]
    layer = make_layer([ImageFile(path.lstrip("/"), Path(path).read_bytes()) for path in paths])
    command = [
        binary, "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/tmp/data",
        "--scrape.discovery-reload-interval=200ms",
    ]  # fmt: skip
    image = ImageSpec(["prom/prometheus:latest"], [busybox_layer(), layer], {"Cmd": command})
    return docker_archive([image])


def status(manager: Host, service: str) -> dict[str, Any]:
    return manager.get(f"/services/{service}/rollout")


def wait_for_versions(swarm: Cluster, port: int, versions: set[str]) -> None:
    """Wait until exactly these versions answer at a published port."""
    mesh = host_netns(swarm[2]), swarm[1].address, port
    wait_until(
        lambda: {try_http_get(*mesh).strip() for _ in range(12)} == versions, f"versions {versions}"
    )


@contextmanager
def run_in_background(manager: Host, commands: str) -> Iterator[subprocess.Popen[str]]:
    with shell.start(manager, commands) as process:
        try:
            yield process
        finally:
            process.kill()


def promote_until_end(manager: Host, process: subprocess.Popen[str], exit_code: int) -> str:
    """Promote whenever the checks pass at a gate, until the commands end; return their output."""

    def has_ended() -> bool:
        rollouts = manager.get("/cluster/rollouts")
        if any(rollout["Message"].endswith(PASSING_GATE) for rollout in rollouts):
            manager.skep("rollout", "promote", "store_api")
        try:
            process.wait(0.2)
        except subprocess.TimeoutExpired:
            return False
        return True

    wait_until(has_ended, "the end of the deployment", 200)
    return shell.finish(process, exit_code)


def deploy(manager: Host, commands: str, exit_code: int) -> str:
    with run_in_background(manager, commands) as process:
        return promote_until_end(manager, process, exit_code)


def test_canary_blue_green_switch_and_smoke_test(swarm: Cluster, manager: Host) -> None:
    until_paused = "skep rollout status --until-paused web"
    shell.run(
        manager,
        "docker network create -d overlay shop\n"
        "docker service create --name web --replicas 4 --network shop -p 8080:80 "
        "-l skep.rollout.strategy=canary -l skep.rollout.steps=10:1s,50:pause,100 web:1\n"
        f"docker service update -d --image web:2 web\n{until_paused}",
    )
    assert status(manager, "web")["Share"] == 50
    wait_for_versions(swarm, 8080, {"1", "2"})
    shell.run(manager, "skep rollout status --watch --timeout 100ms web", exit_code=4)

    retry = f"skep rollout abort web; skep rollout retry web; {until_paused}"
    assert "aborted by hand" in shell.run(manager, retry)
    assert status(manager, "web")["Share"] == 50
    shell.run(manager, "skep rollout promote --step 2 web")
    wait_for_versions(swarm, 8080, {"2"})

    shell.run(
        manager,
        "docker service update -d --label-add skep.rollout.strategy=blue-green "
        f"--label-add skep.rollout.steps=0:pause,100 --image web:3 web\n{until_paused}",
    )
    assert [status(manager, "web")[key] for key in ("Share", "NewTasks")] == [0, 4]
    wait_for_versions(swarm, 8080, {"2"})

    shell.run(
        manager,
        "docker service create -d --name web-smoke --mode replicated-job --restart-condition none "
        "--network shop busybox wget -q -O - http://web-preview/\n"
        "docker service update -d --label-add skep.rollout.smoke=web-smoke --image web:4 web\n"
        f"{until_paused}",
    )
    shell.run(manager, "skep rollout promote web")
    wait_for_versions(swarm, 8080, {"4"})


def test_task_without_health_check_is_ready_when_it_listens(swarm: Cluster, manager: Host) -> None:
    manager.docker(
        "service", "create", "-d", "--name", "web", "-p", "8080:80",
        "--constraint", "node.role==manager", "--label", "skep.rollout.strategy=blue-green",
        "--label", "skep.rollout.interval=1h", "web:1",
    )  # fmt: skip
    wait_for_versions(swarm, 8080, {"1"})
    manager.docker("service", "update", "-d", "--image", "web:slow", "web")

    def find_container() -> str:
        lines = manager.docker("ps", "--format", "{{.Image}} {{.ID}}").stdout.splitlines()
        return next((line.split()[1] for line in lines if line.startswith("web:slow")), "")

    wait_until(lambda: bool(find_container()), "the new container")
    wait_for_versions(swarm, 8080, {"1"})
    assert len(running_tasks(manager, "web")) == 1
    manager.docker("exec", find_container(), "touch", "/go")

    wait_for_versions(swarm, 8080, {"slow"})


def test_restart_of_a_node_does_not_abort_a_rollout(swarm: Cluster, manager: Host) -> None:
    worker = swarm[1]
    manager.docker(
        "service", "create", "-d", "--name", "web", "--restart-delay", "0s",
        "--constraint", f"node.hostname=={worker.hostname}",
        "--label", "skep.rollout.strategy=canary", "--label", "skep.rollout.steps=50:pause",
        "web:1",
    )  # fmt: skip
    manager.docker("service", "update", "-d", "--image", "web:2", "web")
    shell.run(manager, "skep rollout status --until-paused web")
    lost = wait_for_tasks(manager, "web", 2)

    worker.crash()
    kill_all([task["Status"]["ContainerStatus"]["PID"] for task in lost])
    worker.start()

    def are_replaced() -> bool:
        ids = {task["ID"] for task in running_tasks(manager, "web")}
        return len(ids - {task["ID"] for task in lost}) == 2

    wait_until(are_replaced, "new tasks on both sides", 60)
    assert status(manager, "web")["State"] == "paused"


def test_ci_job_gets_the_verdict_of_prometheus(swarm: Cluster, manager: Host) -> None:
    # A gate replaces the step's time, so that the test waits for data instead of the clock.
    waits = {"50:5m": "50:pause", "bake: 10m": "bake: 1s", "interval: 30s": "interval: 1s"}
    home = shell.home(manager)
    (home / "stack.yml").write_text(example("rollouts.md", "stack.yml", waits))
    (home / "prometheus.yml").write_text(example("rollouts.md", "prometheus.yml", {"5s": "1s"}))
    (home / "deploy.sh").write_text(example("rollouts.md", "deploy.sh"))
    manager.docker("load", stdin=prometheus_archive())
    manager.docker("network", "create", "-d", "overlay", "shop")
    shell.run(manager, example("rollouts.md", "prometheus"))

    assert "2 of 2 tasks are up to date" in shell.run(manager, "sh deploy.sh 1")
    with steady_load(host_netns(swarm[2]), swarm[1].address, 8081, 8):
        assert "check errors failed: 1 is not < 0.01" in deploy(manager, "sh deploy.sh bad", 1)
        wait_for_versions(swarm, 8081, {"1"})
        assert "no rollout" in deploy(manager, "sh deploy.sh 1", 0)

        with run_in_background(manager, "sh deploy.sh 4") as job:
            assert job.stdout is not None
            assert any("waits to be promoted" in line for line in job.stdout)
            manager.stop()
            assert any("trying again" in line for line in job.stdout)
            manager.start()
            assert any("answers again" in line for line in job.stdout)
            assert "rollout completed" in promote_until_end(manager, job, 0)
        wait_for_versions(swarm, 8081, {"4"})

        deploy(manager, ATTACHED_UPDATES, 0)
        assert status(manager, "store_api")["State"] == "completed"
        wait_for_versions(swarm, 8081, {"3"})

        update, stack = ATTACHED_UPDATES.splitlines()
        for commands in (update.replace("web:2", "web:crash"), stack.replace("=3", "=crash")):
            assert "rollout aborted" in shell.run(manager, commands, exit_code=1)
        wait_for_versions(swarm, 8081, {"3"})
