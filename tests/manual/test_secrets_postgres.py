"""The last example of secrets.md: rotate PostgreSQL's passwords through Vault, under load."""

from __future__ import annotations

import re
from pathlib import Path

from tests.integration.cluster.lan import run
from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.steady_client import steady_load
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.postgres_server import run_postgres
from tests.support.programs import require_program
from tests.support.vault_server import run_vault
from tests.support.waiting import wait_until

pytestmark = needs_hosts

REQUESTS_PER_S = 10
# Every request logs in to the database, and records the user that it had.
HANDLER = b"""#!/bin/sh
psql -XAtqw -c 'insert into visits values (current_user)' >&2 || printf 'Status: 500\\r\\n'
printf 'Content-Type: text/plain\\r\\n\\r\\n'
"""
SCHEMA = "create table visits (who text); grant insert on visits to shop"


def build_application():
    """Return the image `shop/web`: BusyBox's web server, and psql."""
    psql = require_program("psql", "postgresql")
    libraries = re.findall(r"(/\S+) \(0x", run("ldd", str(psql)))
    files = [ImageFile("bin/psql", psql.read_bytes()), ImageFile("www/cgi-bin/index.cgi", HANDLER)]
    for path in map(Path, libraries):
        target = str(path)[1:] if path.name.startswith("ld-") else f"lib/{path.name}"
        files.append(ImageFile(target, path.read_bytes()))
    config = {"Cmd": ["httpd", "-f", "-h", "/www"], "Env": ["PATH=/bin"], "StopSignal": "KILL"}
    layers = [busybox_layer(), make_layer(files)]
    return docker_archive([ImageSpec(["shop/web:latest"], layers, config)])


def test_passwords_rotate_under_load_with_no_failed_request(swarm):
    manager, lan, application = swarm[0], swarm[0].network, build_application()
    for host in swarm:
        host.docker("load", stdin=application)
    with run_vault(lan, has_tls=True) as vault, run_postgres(lan) as postgres:
        postgres.query("create role vault login createrole password 'first'")
        postgres.query("create role shop admin vault")
        postgres.query("create database shop")
        postgres.query(SCHEMA, "shop")
        address = {"db.example.com": postgres.ip}
        stack_file = example("use-vault.md", "postgres-stack", address | {"1m": "8s", "5s": "1s"})
        (shell.home(manager) / "shop.yml").write_text(stack_file)
        set_up = [
            f"{vault.shell_setup}FIRST_PASSWORD=first\n",
            example("use-vault.md", "connect"),
            example("use-vault.md", "task-role"),
            example("use-vault.md", "postgres-vault", address),
            example("use-vault.md", "postgres-deploy"),
        ]
        shell.run(manager, "".join(set_up))
        task_ids = {task["ID"] for task in running_tasks(manager, "shop_web")}
        old_users = set(postgres.list_vault_users())

        def wait_for_visits(users):
            postgres.query("delete from visits", "shop")
            visitors = "select distinct who from visits"
            wait_until(lambda: users <= set(postgres.query(visitors, "shop").split()), "visits", 60)

        def is_served():
            get = ("busybox", "wget", "-qO-", f"http://{manager.address}:8080/")
            swarm[2].run("timeout", "5", *get, check=False)
            return set(postgres.query("select who from visits", "shop").split()) == old_users

        wait_until(is_served, "all tasks to serve", 60)
        client = Path("/run/netns", lan.namespace(2))
        with steady_load(client, manager.address, 8080, REQUESTS_PER_S) as requests:
            wait_for_visits(old_users)
            shell.run(manager, example("use-vault.md", "postgres-rotate"))
            wait_until(lambda: old_users.isdisjoint(postgres.list_vault_users()), "revocation", 60)
            new_users = set(postgres.list_vault_users())
            wait_for_visits(new_users)

    assert requests.lost == []
    assert (len(old_users), len(new_users)) == (3, 3)
    assert {task["ID"] for task in running_tasks(manager, "shop_web")} == task_ids
