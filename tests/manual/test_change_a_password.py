"""A declared database follows its secret: docs/guides/change-a-password.md, with real servers."""

from __future__ import annotations

import pytest
import yaml

from skep.api.recipes.declared import find_database
from skep.api.recipes.recipe import TRY_AGAIN
from skep.api.types.tasks import TaskSpec
from tests.integration.application.images import save_database
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.database_logins import accepts, find_container
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(900)]

HOSTS = 1
AWKWARD = ' it\'s \\ "$(id)" `id` :a %s ä;\n-- Marker7\\'


def deploy(host, stack, **fields):
    """Deploy a database that logs every statement, and a client with the same secret."""
    kind, secret = stack.partition("-")[0], "/run/secrets/db_password"
    compose = yaml.safe_load(
        example("database.md" if kind == "postgres" else "backup-recipes.md", kind)
    )
    db = compose["services"]["db"]
    db["deploy"] = {"labels": {"skep.database": db.pop("x-skep")["database"]}}
    db["command"] = ["-c", "log_statement=all"]
    if kind != "postgres":
        db["command"] = ["--general-log", "--general-log-file=/tmp/general.log"]
        db["environment"] |= {
            "MYSQL_DATABASE": "shop",
            "MYSQL_USER": "shop",
            "MYSQL_PASSWORD_FILE": secret,
        }
    db |= fields
    web = {"image": "busybox", "command": "sleep 1000", "stop_signal": "SIGKILL"}
    compose["services"]["web"] = web | {"secrets": ["db_password"]}
    compose["secrets"]["db_password"]["name"] = stack
    host.docker("load", stdin=save_database(kind))
    host.docker("secret", "create", stack, "-", stdin=b"first\n")
    (shell.home(host) / "compose.yaml").write_text(yaml.safe_dump(compose))
    shell.run(host, f"docker stack deploy --detach=false -c compose.yaml {stack}", timeout_s=300)


@pytest.mark.parametrize(
    "kind", ["postgres", *(pytest.param(k, marks=pytest.mark.soak) for k in ("mysql", "mariadb"))]
)
def test_server_follows_a_rotation_through_a_kill_and_a_rollback(swarm, kind):
    host = swarm[0]
    deploy(host, kind)
    (shell.home(host) / "new").write_text(AWKWARD)
    old = find_container(host, f"{kind}_db")

    shell.run(host, f"skep secret rotate --detach {kind} new")
    wait_until(lambda: find_container(host, f"{kind}_db") not in ("", old), "the new task", 120)
    host.kill()
    host.start()
    wait_until(lambda: not host.docker("node", "ls", check=False).returncode, "the manager", 120)
    shell.run(host, f"skep secret rotate {kind} new", timeout_s=200)

    assert (accepts(host, kind, AWKWARD), accepts(host, kind, "first")) == (True, False)
    db = find_container(host, f"{kind}_db")
    files = "find /tmp /var/lib -name general.log -exec cat {} +"
    traces = shell.run(host, f"docker logs {db}; docker inspect {db}; docker exec {db} {files}")
    assert "SELECT 1" in traces
    assert [text for text in ("Marker7", b"Marker7".hex()) if text in traces] == []
    shell.run(host, f"skep secret rollback {kind}", timeout_s=200)
    assert (accepts(host, kind, AWKWARD), accepts(host, kind, "first")) == (False, True)
    host.docker("stack", "rm", kind)


def test_client_with_a_url_logs_in_after_a_rotation_and_its_rollback(swarm):
    host, stack = swarm[0], "postgres-url"
    deploy(host, stack)
    compose = yaml.safe_load((shell.home(host) / "compose.yaml").read_text())
    compose["secrets"]["url"] = {"file": "url"}
    compose["services"]["web"] |= {"image": compose["services"]["db"]["image"], "secrets": ["url"]}
    files = {"compose.yaml": yaml.safe_dump(compose), "url": "postgres://postgres:first@db"}
    for name, content in (files | {"new": AWKWARD}).items():
        (shell.home(host) / name).write_text(content)
    shell.run(host, f"docker stack deploy --detach=false -c compose.yaml {stack}", timeout_s=300)

    def log_in():
        command = 'psql "$(cat /run/secrets/url)" -XAtwc "SELECT 1"'
        return host.docker("exec", find_container(host, f"{stack}_web"), "sh", "-c", command).stdout

    output = shell.run(host, f"skep secret rotate {stack} new", timeout_s=200)

    assert (f"{stack}_url has the password" in output, "Warning" in output) == (True, False)
    assert (log_in(), accepts(host, stack, "first")) == ("1\n", False)
    shell.run(host, f"skep secret rollback {stack}", timeout_s=200)
    assert (log_in(), accepts(host, stack, "first")) == ("1\n", True)
    host.docker("stack", "rm", stack)


def test_server_that_delays_each_login_neither_accepts_nor_refuses_a_password(swarm):
    host, stack = swarm[0], "postgres-slow"
    deploy(host, stack)
    db = find_container(host, f"{stack}_db")
    database = find_database(TaskSpec(), {"skep.database": "postgres"})
    script = database.build_script(database.recipe.set_passwords).replace("TIMEOUT=20", "TIMEOUT=2")
    delay = 'psql() { PGOPTIONS="-c post_auth_delay=10" command psql "$@"; }'

    result = host.docker("exec", db, "sh", "-c", f"{delay}\n{script}", check=False)

    assert result.returncode == TRY_AGAIN
    host.docker("stack", "rm", stack)


OBSTACLES = {
    "postgres": "sed -i '/^local/s/trust/scram-sha-256/' $PGDATA/pg_hba.conf",
    "mysql": "MYSQL_PWD=first mysql -u root -e "
    "\"INSTALL COMPONENT 'file://component_validate_password'\"",
}


@pytest.mark.parametrize("kind", ["postgres", pytest.param("mysql", marks=pytest.mark.soak)])
def test_refused_password_leaves_the_server_and_its_clients_working(swarm, kind):
    host, stack = swarm[0], f"{kind}-strict"
    deploy(host, stack)
    host.docker("exec", find_container(host, f"{stack}_db"), "sh", "-c", OBSTACLES[kind])
    web = find_container(host, f"{stack}_web")

    rotate = example("change-a-password.md", "declared", {"db_password": stack})
    output = shell.run(host, rotate, exit_code=1, timeout_s=200)

    assert "it has refused the change" in output
    assert accepts(host, stack, "first")
    db = find_container(host, f"{stack}_db")
    assert host.docker("exec", db, "cat", "/run/secrets/db_password").stdout == "first\n"
    assert find_container(host, f"{stack}_web") == web
    host.docker("stack", "rm", stack)


@pytest.mark.soak
@pytest.mark.parametrize("kind", ["mysql", "mariadb"])
def test_rotation_under_an_own_entrypoint_needs_the_change_of_all_accounts(swarm, kind):
    host, stack = swarm[0], f"{kind}-own"
    deploy(host, stack, entrypoint=["env", "docker-entrypoint.sh"])

    def change_and_rotate(password, accounts, exit_code):
        sql = "".join(f"ALTER USER {account} IDENTIFIED BY 'second';" for account in accounts)
        host.docker("exec", find_container(host, f"{stack}_db"), kind, f"-p{password}", "-e", sql)
        return shell.run(
            host, f"echo second | skep secret rotate {stack} -", exit_code, timeout_s=300
        )

    assert "in the server first" in change_and_rotate("first", ["shop", "root@localhost"], 1)
    change_and_rotate("second", ["root"], 0)

    assert accepts(host, stack, "second")
    host.docker("stack", "rm", stack)
