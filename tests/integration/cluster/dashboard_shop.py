"""An application for the dashboard's tests: a web service, a database, a worker and a job."""

from __future__ import annotations

from tests.integration.cluster.host import Host
from tests.manual import shell

MARKUP = "<img src=x onerror=alert(1)>"
FATAL = f"FATAL: password authentication failed for {MARKUP}"
PASSWORD = "correct-horse"
COMPOSE_FILE = f"""
name: shop
services:
  web:
    image: web:${{VERSION}}
    ports: ["8080:80"]
    environment: {{DATABASE_PASSWORD: {PASSWORD}}}
    deploy:
      replicas: 2
      labels: {{skep.http.port: "80", skep.http.host: "shop.example.com,*.shop.example.com"}}
      update_config: {{monitor: 100ms}}
  db:
    image: busybox
    init: true
    ports: [{{target: 5432, published: 5432, mode: host}}]
    command: [sh, -c, 'echo ready to accept connections | tee /data/rows; exec sleep 1d']
    environment: [VERSION]
    volumes: ["rows:/data"]
    healthcheck: {{test: [CMD, test, -e, /data/rows], interval: 90s, start_interval: 100ms, start_period: 1m}}
    deploy:
      update_config: {{monitor: 100ms}}
  worker:
    image: busybox
    init: true
    command: [sh, -c, 'echo waiting for orders; until test -e /crash; do sleep 0.2; done; cat /crash >&2; test -e /leak && exec tail /dev/zero; exit 3']
    deploy:
      resources: {{limits: {{memory: 16M}}}}
      restart_policy: {{delay: 100ms}}
  report:
    image: busybox
    command: [sh, -c, 'echo reading the orders; echo no space left for the report >&2; exit 2']
    deploy:
      mode: replicated-job
      restart_policy: {{condition: none}}
      labels: {{skep.schedule: "0 3 29 2 *", skep.schedule.timezone: Europe/Berlin}}
volumes:
  rows:
"""  # noqa: E501 - YAML


def deploy_shop(manager: Host, version: str) -> None:
    """Deploy the stack `shop`. A new version changes its web service and its database."""
    (shell.home(manager) / "compose.yaml").write_text(COMPOSE_FILE)
    shell.run(manager, f"VERSION={version} skep stack deploy -c compose.yaml shop")


def crash_worker(manager: Host, *, leaks: bool = False) -> None:
    """Make the worker's running task print `FATAL`, and then exit or run out of memory."""
    script = "touch /leak; " * leaks + 'echo "$0" > /message; mv /message /crash'
    manager.docker("exec", "shop_worker.1", "sh", "-c", script, FATAL, check=False)
