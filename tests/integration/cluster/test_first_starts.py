"""Real PostgreSQL finishes its init scripts, although its temporary server passes the check."""

import pytest

from tests.integration.application.images import save_database
from tests.integration.cluster.docker_cli import needs_docker_cli
from tests.manual import shell
from tests.support.waiting import wait_until

pytestmark = [needs_docker_cli(25), pytest.mark.slow, pytest.mark.timeout(600)]

STACK = """
services:
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["rows:/var/lib/postgresql/data"]
    configs: [{source: init, target: /docker-entrypoint-initdb.d/init.sh}]
    healthcheck: {test: pg_isready, interval: 1s}
    deploy:
      placement: {constraints: [node.hostname == host0]}
      update_config: {monitor: 300ms}
configs:
  init:
    content: until [ -e /tmp/go ]; do sleep 0.1; done; psql -c 'create table orders as select 7'
volumes: {rows: }
"""
DEPLOY = "skep stack deploy --resolve-image never -c {} seeded"


def test_rollback_lets_a_new_database_finish_its_init_scripts(swarm, tmp_path):
    host, file = swarm[0], tmp_path / "stack.yml"
    host.docker("load", stdin=save_database("postgres"))
    file.write_text(STACK)

    def run(command):
        return shell.run(host, command).strip()

    def find_healthy():
        return run("docker ps -q -f name=seeded_db -f health=healthy")

    try:
        run(f"{DEPLOY.format(file)} --detach")
        wait_until(find_healthy, "the temporary server", 100)
        run("skep stack rollback --detach seeded")
        assert "once its new database is initialized" in run("skep stack status seeded")
        run(f"docker exec {find_healthy()} touch /tmp/go")
        status = 'skep stack status -q seeded || echo "exit $?"'
        wait_until(lambda: run(status) == "rolled_back\nexit 1", "the rollback", 100)

        assert "half initialized" not in run(DEPLOY.format(file))
        assert run(f"docker exec {find_healthy()} psql -U postgres -XAtc 'table orders'") == "7"
    finally:
        run("skep stack rm seeded")
    run("skep volume rm --yes seeded_rows")
