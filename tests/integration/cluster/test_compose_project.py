"""A project that is written for `docker compose` runs as a stack, with the effects of its keys."""

from __future__ import annotations

from pathlib import Path

from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import remove_services
from tests.support.waiting import wait_until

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


_PLAIN_PROJECT = """
x-service: &service
  image: busybox
  init: true
  deploy: {update_config: {monitor: 1s}}
  networks: [back.end]
services:
  db:
    <<: *service
    container_name: shop-db
    hostname: primary
    # It checks itself by its name, and is healthy only once another service has set it up.
    command: sh -c 'httpd -h /etc; exec nc -ll -p 81 -e touch /ready'
    healthcheck:
      test: wget -q -O /dev/null db/hostname && test -e /ready
      interval: 200ms
      retries: 1
    volumes: ["./data:/data"]
  setup:
    <<: *service
    command: sh -c 'until nc shop-db 81 </dev/null; do sleep 0.2; done; echo $STEP'
  web:
    <<: *service
    command: /start.sh
    env_file: .env
    environment: ["TOPIC=gw/{{ .GatewayID }}/{{.Task.Slot}}"]
    links: ["db:database"]
    depends_on: [setup]
    volumes:
      - ./start.sh:/start.sh
      - ./conf:/etc/web/:ro
      - ./tls.key:/tls.key:ro
networks: {back.end: }
"""
_PLAIN_CHECKS = """
echo "$PASSWORD $TOPIC"
cat /etc/web/sites/a.conf /etc/web/empty /tls.key
stat -c %a /start.sh /tls.key
touch /etc/web/new 2>/dev/null || echo read-only
for name in db shop-db database primary; do wget -q -O - $name/hostname; done
"""


def test_plain_project_behaves_as_under_compose_deploy_after_deploy(
    swarm: Cluster, tmp_path: Path
) -> None:
    manager = swarm[0]

    def deploy(checkout: Path, step: str) -> None:
        files = {
            "compose.yaml": _PLAIN_PROJECT,
            ".env": f"PASSWORD=s3cret # change this\nSTEP={step}\n",
            "start.sh": "#!/bin/sh\nexec sleep 100000\n",
            "conf/sites/a.conf": f"{step}\n",
            "conf/empty": "",
            "tls.key": "key\n",
        }
        (checkout / "conf/sites").mkdir(parents=True)
        for name, text in files.items():
            (checkout / name).write_text(text)
        (checkout / "start.sh").chmod(0o775)
        (checkout / "tls.key").chmod(0o600)
        file = str(checkout / "compose.yaml")
        manager.skep("stack", "deploy", "--resolve-image=never", "-c", file, "plain")

    def run(service: str, script: str) -> list[str]:
        filters = ("-f", f"name=plain_{service}", "-f", "status=running")
        ((host, container),) = [
            (host, container)
            for host in swarm
            for container in host.docker("ps", "-q", *filters).stdout.split()
        ]
        return host.docker("exec", container, "sh", "-c", script).stdout.splitlines()

    try:
        deploy(tmp_path / "first", "one")

        assert run("web", _PLAIN_CHECKS) == [
            *("s3cret gw/{{ .GatewayID }}/1", "one", "key", "755", "600", "read-only"),
            *["primary"] * 4,
        ]
        assert "plain_setup" not in manager.skep("status", check=False)
        run("db", "echo row >/data/rows")

        deploy(tmp_path / "second", "two")

        assert run("web", "cat /etc/web/sites/a.conf") == ["two"]
        assert run("db", "cat /data/rows") == ["row"]
        assert not (tmp_path / "second/data").exists()
    finally:
        remove_services(swarm)
