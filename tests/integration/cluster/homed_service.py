"""A service with one row in its volume, and the check that it has recovered."""

from __future__ import annotations

import json

from tests.integration.cluster.projects import write
from tests.integration.cluster.services import load_busybox
from tests.integration.cluster.swarm import (
    configs,
)
from tests.manual import shell
from tests.support.waiting import wait_until

STACK = """
services:
  db:
    image: busybox
    command: sleep 1000
    stop_signal: KILL
    volumes: ["rows:/data"]
    deploy:
      placement: {constraints: [node.hostname==HOME]}
      restart_policy: {delay: 100ms}
      update_config: {monitor: 1s}
volumes:
  rows:
"""


def add_data(hosts, home):
    load_busybox(hosts)
    hosts[0].docker("config", "create", "kept", "/etc/hosts")
    write(hosts[0], {"shop.yml": STACK.replace("HOME", home.hostname)})
    shell.run(hosts[0], "skep stack deploy --resolve-image never -c shop.yml shop")
    home.docker("exec", get_container(home), "sh", "-c", "echo row >/data/rows")


def get_container(host):
    return host.docker("ps", "-q", "--filter", "name=db").stdout.strip()


def check_recovered(manager, home):
    """Check that the service runs with its row, the state is whole, and no error is left."""

    def has_row():
        result = home.docker("exec", get_container(home) or "db", "cat", "/data/rows", check=False)
        return result.stdout == "row\n"

    def list_errors():
        status = json.loads(manager.skep("status", "--format", "json", check=False))
        return [problem for problem in status["Problems"] if problem["Level"] == "error"]

    wait_until(has_row, "the service to run with its row", 60)
    assert "kept" in configs(manager)
    wait_until(lambda: not list_errors(), "status to have no error", 60)
    wait_until(lambda: "no known faults" in home.skep("doctor", check=False), "the doctor", 60)
