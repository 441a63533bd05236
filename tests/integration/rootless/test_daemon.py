"""One rootless daemon without cgroups: containers, builds, ports and a swarm."""

import io
import json
import tarfile

import pytest

from tests.integration.node.registry import BINARY as REGISTRY
from tests.integration.rootless.host import SUPERVISOR, create_host, needs_rootlesskit
from tests.integration.rootless.host_init import ADDRESS, FIRST_SUBORDINATE_ID, UID
from tests.manual.pages import example
from tests.support.docker_plugins import needs_plugins

pytestmark = needs_rootlesskit

HTTPD = "busybox httpd -f -h /etc"
DOCKERFILE = """
FROM busybox
RUN mkdir -p /t/replaced /t/gone && touch /t/replaced/old /t/gone/old /t/file
RUN rm -r /t/* && mkdir /t/replaced && touch /t/replaced/new
COPY --chown=70:70 Dockerfile /t/replaced/
ADD added.tar /t/
"""
STACK = """
services:
  web:
    image: busybox
    init: true
    command: sh -c 'mkdir /w; echo $$V $$(cat /run/secrets/word) > /w/v; exec httpd -f -h /w'
    environment: {V: one}
    ports: ["8090:80"]
    secrets: [word]
    deploy: {update_config: {monitor: 100ms, order: start-first}}
secrets:
  word: {file: word}
"""


@pytest.fixture(scope="module")
def host():
    with create_host() as host:
        host.start(example("rootless.md", "start"))
        host.run("docker load -i busybox.tar")
        yield host


@pytest.fixture(scope="module")
def swarm(host):
    host.run(example("rootless.md", "swarm"))
    return host


def test_info_reports_rootless_mode_without_limits(host):
    info = json.loads(host.run("docker info -f '{{json .}}'"))
    assert "name=rootless" in info["SecurityOptions"]
    assert (info["CgroupDriver"], info["MemoryLimit"]) == ("none", False)
    assert info["DockerRootDir"] == f"{host.home}/.local/share/skep/data"


def test_container_supports_exec_logs_cp_top_and_dns(host):
    host.run("docker network create net")
    host.run("docker run -d --name box --network net busybox sh -c 'echo up; exec sleep 999'")
    host.wait_for("docker logs box", "up")
    host.run(
        "echo text > in; docker cp in box:/in; docker exec box cp /in /out; docker cp box:/out ."
    )
    assert (host.home / "out").read_text() == "text\n"
    [_, process] = host.run("docker top box").splitlines()
    assert process.endswith("sleep 999")
    host.run("docker run --rm --ipc host --network net busybox ping -c 1 box")
    assert "needs a cgroup" in host.run("docker pause box", 1)
    assert "needs a cgroup" in host.run("docker update --cpus 1 box", 1)
    assert host.run("docker stats --no-stream --format {{.PIDs}} box") == "0"


def test_container_users_map_to_the_user_and_her_subordinate_ids(host):
    host.run("docker run --rm -v ~/ids:/d busybox sh -c 'touch /d/root /d/db; chown 70 /d/db'")
    assert host.run("stat -c %u ids/root ids/db").split() == [
        str(UID),
        str(FIRST_SUBORDINATE_ID + 69),
    ]


def test_published_port_serves_all_host_addresses_until_removal(host):
    host.run(example("rootless.md", "run"))
    host.run(f"for ip in 127.0.0.1 [::1] {ADDRESS}; do curl -fsS http://$ip:8080/hostname; done")
    host.run("docker rm -f hello")
    host.run(f"docker run -d -p {ADDRESS}:8080:80 {HTTPD}")
    host.wait_for(f"curl -s {ADDRESS}:8080/hosts", "localhost")
    host.run("curl -s 127.0.0.1:8080", 7)


@pytest.mark.parametrize(
    ("flag", "message"),
    [
        ("-p 80:80", "ip_unprivileged_port_start=80"),
        ("-p 8099:80/sctp", "only tcp and udp"),
        ("-v /etc/missing:/data", "Read-only file system"),
        ("--memory 64m", "the limit Memory needs a cgroup"),
    ],
)
def test_run_refuses_features_that_need_root(host, flag, message):
    assert message in host.run(f"docker run --rm {flag} busybox true", 125)


def test_published_udp_port_returns_replies(host):
    (host.home / "echo.py").write_text(
        "import socket\ns = socket.socket(type=socket.SOCK_DGRAM)\ns.bind(('', 7))\n"
        "while True: s.sendto(*s.recvfrom(99))\n"
    )
    server = "busybox chroot /host $(which python) ~/echo.py"
    host.run(f"docker run -d -p 8007:7/udp -v /:/host:ro busybox {server}")
    host.wait_for("exec 3<>/dev/udp/127.0.0.1/8007; echo hello >&3; timeout 2 head -1 <&3", "hello")


def test_import_skips_devices_and_explains_unmapped_owners(host):
    device, foreign = tarfile.TarInfo("dev/null"), tarfile.TarInfo("foreign")
    device.type, device.devmajor, device.devminor = tarfile.CHRTYPE, 1, 3
    foreign.uid = 999_999
    for name, member in (("device.tar", device), ("foreign.tar", foreign)):
        with tarfile.open(host.home / name, "w") as archive:
            archive.addfile(member, io.BytesIO())
    host.run("docker import device.tar")
    assert "/etc/subuid" in host.run("docker import foreign.tar", 1)


@needs_plugins
@pytest.mark.skipif(REGISTRY is None, reason="needs docker-registry")
def test_deletions_survive_build_commit_push_and_pull(host):
    (host.home / "registry.yml").write_text(
        "version: 0.1\nstorage: {inmemory: {}}\nhttp: {addr: ':5000'}\n"
    )
    image = f"{ADDRESS}:5000/app"
    host.run(f"""
        {REGISTRY} serve registry.yml > /dev/null 2>&1 & echo $! > registry.pid
        mkdir -p .config/skep
        echo '{{"insecure-registries": ["{ADDRESS}:5000"]}}' > .config/skep/daemon.json
        kill -HUP {SUPERVISOR}
    """)
    try:
        host.wait_for("docker info", f"{ADDRESS}:5000")
        host.wait_for("curl -s localhost:5000/v2/", "{}")
        host.run(f"""
            mkdir -p app/added; cd app; touch added/old; tar cf added.tar added
            echo '{DOCKERFILE}' > Dockerfile
            docker build -t built .
            docker run --name edit built sh -c 'rm /t/added/old && rmdir /t/added && mkdir /t/added'
            docker commit edit {image}; docker push {image}
            docker rm edit; docker rmi {image} built; docker builder prune -af
        """)
        assert "Pull complete" in host.run(f"docker pull {image}")
    finally:
        host.run("kill $(cat registry.pid)")
    assert sorted(host.run(f"docker run --rm {image} find /t").split()) == [
        *("/t", "/t/added", "/t/replaced", "/t/replaced/Dockerfile", "/t/replaced/new")
    ]


def test_log_of_a_removed_service_is_kept(swarm):
    job = "--name once --no-resolve-image --mode replicated-job busybox echo hello"
    swarm.run(f"docker service create {job}")
    swarm.run("docker service rm once")
    swarm.wait_for("ls ~/.local/share/skep/data/kept-logs | grep -c 'log$'", "1")

    assert swarm.run("skep service logs once").strip().endswith("| hello")


def test_stack_with_secret_gets_rolling_update_and_canary_through_gateway(swarm):
    (swarm.home / "stack.yml").write_text(STACK)
    swarm.run("echo secret > word; docker stack deploy -d -c stack.yml shop")
    get = "curl -s -m 2 localhost:8090/v"
    swarm.wait_for(get, "one secret")
    swarm.wait_for("docker exec $(docker ps -qf name=shop_web) wget -qO- web/v", "one secret")
    swarm.run("docker service update -d --env-add V=two shop_web")
    swarm.wait_for("docker service inspect -f {{.UpdateStatus.State}} shop_web", "completed")
    swarm.run("""
        docker service update -d --label-add skep.http.port=80 shop_web \
            --label-add skep.rollout.strategy=canary --label-add skep.rollout.steps=50:pause,100
        docker service update -d --env-add V=three shop_web
        env -u DOCKER_HOST skep rollout status --until-paused shop_web
    """)
    swarm.wait_for(get, "three secret")
    swarm.wait_for(get, "two secret")
    assert any("haproxy" in process for process in swarm.list_processes())
    swarm.run("docker service rm shop_web")


@pytest.mark.parametrize(
    ("flag", "message"),
    [("-p 81:80", "privileged port 81"), ("--limit-memory 64m", "Memory needs a cgroup")],
)
def test_task_is_rejected_for_features_that_need_root(swarm, flag, message):
    swarm.run(f"docker service create -d --no-resolve-image --name bad {flag} {HTTPD}")
    swarm.wait_for("docker service ps --no-trunc bad", message)
    swarm.run("docker service rm bad")


def test_kill_leaves_no_process_and_next_start_restores_workloads(swarm):
    swarm.run(f"""
        docker service update -d --restart-delay 100ms site
        docker run -d --name kept --restart always -p 8082:80 -v data:/etc/data \
            -v /var/run/docker.sock:/api.sock:ro {HTTPD}
        docker exec kept sh -c 'echo saved > /etc/data/file'
    """)
    swarm.stop(f"kill -9 {SUPERVISOR}")
    swarm.start()
    swarm.wait_for("curl -s -m 2 localhost:8082/data/file", "saved")
    swarm.wait_for("curl -s -m 2 localhost:8081/hosts", "localhost")
    swarm.run("docker exec kept test -S /api.sock")
