"""A project that is written for `docker compose` runs as a stack, with the effects of its keys."""

from __future__ import annotations

from pathlib import Path

from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import remove_services
from tests.integration.node.node import wait_until

HOSTS = 2

_PROJECT = """
name: shop
x-service: &service
  image: busybox
  init: true
  deploy:
    placement: {constraints: [node.hostname == host1]}
    update_config: {monitor: 0s}
services:
  migrate:
    image: busybox
    entrypoint: []
    command: touch /data/migrated
    volumes: [data:/data]
    restart: "no"
    deploy: {placement: {constraints: [node.hostname == host1]}}
  web:
    <<: *service
    command: sh -c 'test -e /data/migrated && exec httpd -f -h /run/secrets'
    depends_on: {migrate: {condition: service_completed_successfully}}
    ports: ["127.0.0.1:8080:80"]
    volumes: [data:/data]
    secrets: [password]
    configs: [greeting]
    group_add: ["44"]
    mem_limit: 64m
    memswap_limit: 64m
    security_opt: ["no-new-privileges:true"]
    shm_size: 3m
    tmpfs: ["/cache:size=2m,mode=700,exec"]
  monitor:
    <<: *service
    command: sleep 100000
    network_mode: host
volumes: {data: }
secrets: {password: {environment: PASSWORD}}
configs: {greeting: {content: "hello $WHO"}}
"""
_CHECKS = """
cat /greeting; echo
cat /run/secrets/password; echo
id -G | grep -ow 44
grep NoNewPrivs /proc/self/status
df -k /dev/shm /cache | awk 'NR > 1 {print $2}'
stat -c %a /dev/shm /cache
"""


def test_project_of_compose_runs_as_a_stack(swarm: Cluster, tmp_path: Path) -> None:
    manager, host = swarm
    (tmp_path / "compose.yaml").write_text(_PROJECT)
    (tmp_path / ".env").write_text('export PASSWORD="a b"\nWHO=world\n')
    try:
        manager.skep(
            "stack", "deploy", "--resolve-image=never", "-c", str(tmp_path / "compose.yaml")
        )

        web, monitor = (
            host.docker("ps", "-q", "-f", f"name=shop_{name}").stdout.strip()
            for name in ("web", "monitor")
        )
        output = host.docker("exec", web, "sh", "-c", _CHECKS).stdout
        assert output.splitlines() == [
            *("hello world", "a b", "44", "NoNewPrivs:\t1"),
            *("3072", "2048", "1777", "700"),
        ]
        fetch = ("exec", monitor, "wget", "-q", "-O", "-")
        wait_until(
            lambda: host.docker(*fetch, "127.0.0.1:8080/password", check=False).stdout == "a b",
            "the port on the loopback address",
        )
        assert host.docker(*fetch, f"{host.address}:8080/password", check=False).stdout == ""
    finally:
        remove_services(swarm)
