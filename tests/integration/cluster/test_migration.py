"""`skep migrate` from a real dockerd on the same host."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from agent.migration.core.swarm import find_lost_settings
from tests.integration.cluster.docker_host import DOCKER_26, docker_beside_skep
from tests.integration.node.images import busybox_archive
from tests.manual import shell as manual
from tests.manual.pages import example
from tests.support.docker_plugins import CONFIGS, needs_plugins
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(
    not DOCKER_26.exists(), reason="needs dockerd: packaging/other_builders.sh"
)

PROJECT = """
name: shop
services:
  db:
    image: busybox
    command: httpd -f -h /data
    stop_signal: KILL
    restart: unless-stopped
    volumes: [data:/data, /anonymous]
  web:
    image: busybox
    command: httpd -f -h /data
    init: true
    depends_on: [db]
    ports: ["8080:80"]
    volumes: ["data:/data:ro", "./compose.yaml:/etc/shop/compose.yaml:ro"]
    healthcheck: {test: "wget -qO- http://db/rows", interval: 1s, retries: 30}
  sidecar:
    image: busybox
    command: sleep 999
    stop_signal: KILL
    read_only: true
    network_mode: service:web
    volumes_from: [db]
volumes:
  data:
"""
STACK = """
version: "3.9"
services:
  web:
    image: busybox
    command: sleep 999
    stop_signal: KILL
    environment: {PRICE: "5$$ 🐝", ODD: "a\\x7f\\x85\\u2028b"}
    secrets: [key]
    configs: [site]
    volumes: [data:/data]
  idle:
    image: busybox
    networks: [host]
    deploy: {replicas: 0}
networks: {host: {external: true}}
secrets: {key: {external: true}}
configs: {site: {external: true}}
volumes: {data: {}}
"""


@pytest.fixture
def daemons(request):
    """Provide dockerd with busybox, and an empty Skep; the parameter enables containerd's store."""
    features = {"containerd-snapshotter": getattr(request, "param", False)}
    with docker_beside_skep(json.dumps({"features": features})) as (docker, skep):
        docker.docker("load", stdin=busybox_archive())
        yield docker, skep


def migrate_command(docker, skep):
    return [sys.executable, "-m", "agent", "migrate", "-y", "--from", docker.url, "-H", skep.url]


def migrate(docker, skep, *flags, code=0):
    result = subprocess.run(
        [*migrate_command(docker, skep), *flags], capture_output=True, text=True, check=False
    )
    assert code == result.returncode, result.stdout + result.stderr
    return result.stdout


def run_example(docker, skep, commands, code=0):
    """Run commands of the manual, with both daemons at their usual sockets."""
    return manual.run(skep, f"ln -s {docker.socket} /run/docker.sock\n{commands}", code)


def start_container(host, name, *flags, image="busybox"):
    host.docker("run", "-d", "--stop-signal=KILL", f"--name={name}", *flags, image, "sleep", "999")


def shell(host, container, script):
    return host.docker("exec", container, "sh", "-ec", script).stdout


def running_names(host):
    return sorted(host.docker("ps", "--format={{.Names}}").stdout.split())


def volume_path(host, volume):
    return Path(host.get(f"/volumes/{volume}")["Mountpoint"])


@needs_plugins
def test_compose_project_is_migrated_and_compose_adopts_it(daemons, tmp_path):
    docker, skep = daemons
    (tmp_path / "compose.yaml").write_text(PROJECT)
    compose = ("compose", "--project-directory", str(tmp_path))
    plugins = {"DOCKER_CONFIG": str(CONFIGS[-1])}
    docker.docker(*compose, "up", "-d", environment=plugins)
    shell(docker, "shop-db-1", "echo rows >/data/rows; echo kept >/anonymous/file")
    shell(docker, "shop-web-1", "echo own >/etc/shop/own; chown 7:8 /etc/shop/own")

    output = migrate(docker, skep)

    assert 'restart policy becomes "no" for: shop-db-1\n' in output
    assert (
        running_names(docker),
        running_names(skep),
    ) == ([], ["shop-db-1", "shop-sidecar-1", "shop-web-1"])
    assert skep.run("curl", "-s", "--noproxy", "*", "http://127.0.0.1:8080/rows") == "rows\n"
    assert shell(skep, "shop-sidecar-1", "cat /anonymous/file") == "kept\n"
    assert shell(skep, "shop-web-1", "stat -c %u:%g /etc/shop/own") == "7:8\n"
    before = skep.inspect("shop-db-1")["Id"]
    skep.docker(*compose, "up", "-d", environment=plugins)
    assert before == skep.inspect("shop-db-1")["Id"]


@pytest.mark.parametrize("daemons", [False, True], ids=["overlay2", "containerd"], indirect=True)
def test_container_keeps_its_image_after_the_tag_moved(daemons):
    docker, skep = daemons
    start_container(docker, "maker")
    for version in "12":
        shell(docker, "maker", f"echo {version} >/version")
        docker.docker("commit", "maker", "db:latest")
        start_container(docker, f"db{version}", image="db")

    run_example(docker, skep, example("take-over-docker.md", "migrate"))

    assert [shell(skep, name, "cat /version") for name in ("db1", "db2")] == ["1\n", "2\n"]
    assert skep.inspect("db2")["Config"]["Image"] == "db"
    assert migrate(docker, skep) == "Everything has been transferred already.\n"


def test_volume_keeps_owners_attributes_and_holes_and_is_never_copied_over_new_data(daemons):
    docker, skep = daemons
    docker.docker("volume", "create", "data")
    file = volume_path(docker, "data") / "disk"
    file.write_text("head")
    os.truncate(file, 1 << 30)
    os.chown(file, 7, 8)
    os.setxattr(file, "user.kind", b"sparse")

    migrate(docker, skep)

    copy = volume_path(skep, "data") / "disk"
    stat = copy.stat()
    assert (stat.st_uid, stat.st_gid, stat.st_size) == (7, 8, 1 << 30)
    assert stat.st_blocks < 1000
    assert os.getxattr(copy, "user.kind") == b"sparse"
    copy.write_text("newer")
    migrate(docker, skep)
    assert copy.read_text() == "newer"


def test_links_macvlan_addresses_pauses_and_symlinked_mounts_are_migrated(daemons, tmp_path):
    docker, skep = daemons
    lan = ("-d=macvlan", "-o=parent=eth0", "--subnet=10.231.0.0/24", "lan")
    docker.docker("network", "create", *lan)
    start_container(docker, "dns", "--network=lan", "--ip=10.231.0.53")
    start_container(docker, "db", "--mount=type=volume,target=/data")
    shell(docker, "db", "echo rows >/data/rows; ln -s /tmp /var/run")
    docker.docker("commit", "db", "linked")
    (tmp_path / "file").write_text("host")
    start_container(
        docker, "web", "--link=db:sql", f"-v={tmp_path}:/var/run/host:ro", image="linked"
    )
    start_container(docker, "passing", "--rm")
    docker.docker("pause", "dns")
    hostname = shell(docker, "db", "hostname")

    migrate(docker, skep)

    dns = skep.inspect("dns")
    assert dns["NetworkSettings"]["Networks"]["lan"]["IPAddress"] == "10.231.0.53"
    assert dns["State"]["Paused"]
    assert shell(skep, "db", "hostname") == hostname
    assert shell(skep, "db", "cat /data/rows") == "rows\n"
    assert shell(skep, "web", "ping -c1 sql >/dev/null; cat /tmp/host/file") == "host"
    assert running_names(docker) == ["passing"]
    skep.remove_containers()


def test_whole_group_rolls_back_on_failure_and_migrates_on_retry(daemons, tmp_path):
    docker, skep = daemons
    start_container(docker, "db", "-v=data:/data", "--restart=always")
    check = ("--health-cmd=test -e /data/well", "--health-interval=100ms", "--health-retries=1")
    start_container(docker, "web", "-v=data:/data", *check)
    shell(docker, "db", "touch /data/stale")

    migrate(docker, skep, code=1)

    assert (running_names(docker), skep.get("/containers/json?all=1")) == (["db", "web"], [])
    assert docker.inspect("db")["HostConfig"]["RestartPolicy"]["Name"] == "always"
    shell(docker, "db", "mv /data/stale /data/well")
    migrate(docker, skep)
    assert shell(skep, "db", "ls /data") == "well\n"


@pytest.mark.parametrize("signal_number", [signal.SIGKILL, signal.SIGTERM])
def test_migration_interrupted_before_container_start_is_undone_and_repeated(
    daemons, signal_number
):
    docker, skep = daemons
    start_container(docker, "db", "-v=data:/data")
    slow = "trap 'touch /data/asked; until [ -e /data/go ]; do sleep .1; done; exit' TERM"
    script = f"{slow}; touch /data/ready; while :; do sleep .1; done"
    docker.docker("run", "-d", "--name=slow", "-v=data:/data", "busybox", "sh", "-c", script)
    data = volume_path(docker, "data")
    wait_until((data / "ready").exists, "the trap")
    with subprocess.Popen(migrate_command(docker, skep)) as first:
        wait_until((data / "asked").exists, "the stop")
        first.send_signal(signal_number)
        (data / "go").touch()

    migrate(docker, skep)

    assert (running_names(docker), running_names(skep)) == ([], ["db", "slow"])
    assert shell(skep, "db", "ls /data") == "asked\ngo\nready\n"


def test_migration_killed_after_container_start_keeps_the_new_data(daemons):
    docker, skep = daemons
    start_container(docker, "db", "-v=data:/data", "--health-cmd=true", "--health-interval=1h")
    with subprocess.Popen(migrate_command(docker, skep)) as first:
        wait_until(lambda: running_names(skep) == ["db"], "the successor")
        first.kill()
    shell(skep, "db", "echo acknowledged >/data/row")

    output = migrate(docker, skep)

    assert "db: now on Skep" in output
    assert (running_names(docker), shell(skep, "db", "cat /data/row")) == ([], "acknowledged\n")


def test_stack_is_migrated_with_its_secret_config_and_volume(daemons, tmp_path):
    docker, skep = daemons
    deploy, file = ("stack", "deploy", "--resolve-image=never", "shop", "-c"), tmp_path / "s.json"
    docker.docker("swarm", "init", "--advertise-addr", docker.address)
    docker.docker("secret", "create", "key", "-", stdin=b"secret ")
    docker.docker("config", "create", "site", "-", stdin=b"config ")
    docker.docker(*deploy, "-", stdin=STACK.encode())
    wait_until(lambda: "1/1" in docker.docker("service", "ls").stdout, "the old task", 60)
    (volume_path(docker, "shop_data") / "rows").write_text("rows ")

    notes = migrate(docker, skep, "--stack-file", str(file))
    assert "loses" not in notes
    docker.docker("swarm", "leave", "--force")
    wait_until(lambda: not docker.get("/containers/json?all=1"), "the old task's end")
    migrate(docker, skep)
    skep.docker("swarm", "init", "--advertise-addr", skep.address)
    skep.docker(*deploy, str(file))

    wait_until(lambda: bool(running_names(skep)), "the new task")
    script = "cat /run/secrets/key /site /data/rows; echo $PRICE"
    assert shell(skep, running_names(skep)[0], script) == "secret config rows 5$ 🐝\n"
    assert shell(skep, running_names(skep)[0], 'printf %s "$ODD"') == "a\x7f\x85\u2028b"
    assert skep.get("/services/shop_idle")["Spec"]["Mode"]["Replicated"]["Replicas"] == 0
    assert (tmp_path / "s.json.files/secret-key").stat().st_mode & 0o777 == 0o600


def test_saved_swarm_is_loaded_with_unchanged_specs(daemons):
    docker, skep = daemons
    file = manual.home(skep) / "swarm.json"
    create = ("service", "create", "-d", "--no-resolve-image")
    docker.docker("swarm", "init", "--advertise-addr", docker.address)
    node = docker.info()["NodeID"]
    docker.docker("node", "update", "--label-add=disk=ssd", node)
    docker.docker("network", "create", "-d=overlay", "--subnet=10.56.0.0/24", "spare")
    docker.docker("secret", "create", "--label=a=b", "key", "-", stdin=b"secret")
    docker.docker("secret", "create", "unused", "-", stdin=b"other")
    docker.docker("config", "create", "site", "-", stdin=b"config")
    docker.docker("volume", "create", "shared")
    (volume_path(docker, "shared") / "public").mkdir()
    (volume_path(docker, "shared") / "public/page").touch()
    docker.docker(
        *create, "--name=web", "--secret=key", "--config=site", "--stop-signal=KILL",
        "--mount=type=volume,src=shared,dst=/v,volume-subpath=public", "--group=7",
        "--dns-option=ndots:2", "--restart-delay=0s", "--constraint=node.labels.disk==ssd",
        f"--constraint=node.id=={node}", "busybox", "sleep", "999",
    )  # fmt: skip
    pinned = f"app:1@sha256:{'a' * 64}"
    docker.docker(*create, "--name=idle", "--replicas=0", "--network=spare", pinned)
    docker.docker(*create, "--name=near", "--replicas=0", "--network=host", "busybox")
    docker.docker(*create, "--name=once", "--mode=replicated-job", "busybox", "true")

    def states():
        return sorted(task["Status"]["State"] for task in docker.get("/tasks"))

    wait_until(lambda: states() == ["complete", "running"], "the old tasks", 60)
    before = docker.get("/services/web")["Spec"]
    save_output = run_example(docker, skep, example("take-over-docker.md", "save-swarm"))
    assert "secret unused cannot be read" in save_output
    wait_until(lambda: not docker.get("/containers/json?all=1"), "the old tasks' end")

    address = {'"$ADDRESS"': skep.address}
    first = run_example(docker, skep, example("take-over-docker.md", "load-swarm", address), code=1)
    skep.docker("secret", "create", "unused", "-", stdin=b"other")
    migrate(docker, skep, "--load-swarm", str(file))

    assert "failed: secret unused: its content was not saved" in first
    assert "service once: not created" in first
    assert "without" not in first
    services = {service["Spec"]["Name"]: service["Spec"] for service in skep.get("/services")}
    assert sorted(services) == ["idle", "near", "web"]
    changed = [setting.partition("=")[0] for setting in find_lost_settings(before, services["web"])]
    assert sorted(path.rpartition(".")[2] for path in changed) == [
        "ConfigID",
        "Constraints",
        "SecretID",
    ]
    assert services["idle"]["TaskTemplate"]["ContainerSpec"]["Image"] == pinned
    assert skep.get("/networks/spare")["IPAM"]["Config"][0]["Subnet"] == "10.56.0.0/24"
    assert skep.get("/secrets/key")["Spec"]["Labels"] == {"a": "b"}
    wait_until(lambda: bool(running_names(skep)), "the new task")
    script = "cat /run/secrets/key /site; ls /v"
    assert shell(skep, running_names(skep)[0], script) == "secretconfigpage\n"
    assert file.stat().st_mode & 0o777 == 0o600


@pytest.fixture
def experimental_daemons():
    """Provide a dockerd that accepts plugin services, and an empty Skep."""
    with docker_beside_skep('{"experimental": true}') as daemons:
        yield daemons


def test_plugins_and_cluster_volumes_are_named_as_left_behind(experimental_daemons, tmp_path):
    docker, skep = experimental_daemons
    (tmp_path / "rootfs").mkdir()
    interface = {"socket": "nas.sock", "types": ["docker.volumedriver/1.0"]}
    (tmp_path / "config.json").write_text(json.dumps({"interface": interface}))
    docker.docker("plugin", "create", "nas", str(tmp_path))
    docker.docker("swarm", "init", "--advertise-addr", docker.address, "--availability=drain")
    docker.docker("volume", "create", "--driver=csi", "--type=mount", "journal")
    template = {"Runtime": "plugin", "PluginSpec": {"Name": "csi", "Remote": "127.0.0.1:1/csi"}}
    spec = {"Name": "storage", "Mode": {"Global": {}}, "TaskTemplate": template}
    with closing(docker.api().api) as api:
        response = api.post(f"{api.base_url}/services/create", json=spec)
    assert response.ok, response.text

    assert "plugin nas:latest is not copied" in migrate(docker, skep, "--dry-run")
    for flag in ("--save-swarm", "--stack-file"):
        notes = migrate(docker, skep, flag, str(tmp_path / "swarm"))
        assert "plugin service storage is not saved" in notes
        assert "cluster volume journal is not saved" in notes
