"""The examples of docs/reference/sealed-secrets.md, with scopes, PostgreSQL and a restore."""

from __future__ import annotations

import base64
import re
import shutil

import pytest
import yaml

from manager.state.core.codec import FieldReader
from manager.state.core.query import View
from manager.state.core.snapshot import decode_snapshot
from manager.swarm.backup_file import AesGcmBackupCodec
from tests.integration.application.images import save_database
from tests.integration.cluster.secret_leaks import PLANTED, Investigation
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.database_logins import accepts
from tests.manual.pages import example

HOSTS = 2
NEEDS_NEW_SWARM = True  # the last test replaces the cluster
pytestmark = [needs_hosts, pytest.mark.timeout(600)]

COMPOSE = """
name: NAME
x-skep:
  environments:
    production: {stack: NAME, overlay: production.yaml}
    "pr-*": {overlay: preview.yaml, ttl: 1d}
services:
  web:
    image: busybox
    command: sleep 1000
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 1ms}}
secrets:
  database_url: {file: url.txt}
"""
POLICY = """
scopes:
  production: {stacks: [blog]}
  previews: {stacks: ["blog-pr-*"]}
grants:
  - {user: ci, role: deployer, scope: previews}
"""
READ = "sh -c 'cat /run/secrets/database_url; echo \"$DOOR\"'"
VALUES = f"postgres://shop:{PLANTED}@db\n{PLANTED} $1\n"


def write_project(host, name):
    """Write a project, and return a function that runs commands in its folder."""
    folder, overlay = shell.home(host) / name, example("sealed-secrets.md", "overlay")
    folder.mkdir()
    for file, text in {
        "compose.yaml": COMPOSE.replace("NAME", name),
        "production.yaml": overlay,
        "preview.yaml": overlay.replace("production/", "preview/"),
        "policy.yaml": POLICY,
        "url.txt": f"postgres://shop:{PLANTED}@db\n",
        "production.env": f"\ufeff# The door\r\nDOOR='{PLANTED} $1'\r\n",
    }.items():
        (folder / file).write_text(text)
    return lambda commands, exit_code=0: shell.run(host, f"cd {name}\n{commands}", exit_code, 300)


def find_leaks(swarm, folder, *outputs):
    """Search the disks and the API's responses for the values, and for the keys of a backup."""
    backup_key = (folder / "cluster.key").read_text().strip()
    chunks = tuple(AesGcmBackupCodec().open(folder / "cluster.bak", backup_key))
    [key] = [k.key for k in View(decode_snapshot(chunks, FieldReader())).sealing_keys if k.key]
    case = Investigation(swarm)
    case.values |= {key.hex(), base64.b64encode(key).decode(), repr(key)}
    case.answers += outputs
    for host in swarm:
        case.call_reading_operations(host)
    return case.find_leaks()


def test_checkout_deploys_without_plain_values(swarm):
    run, case = write_project(swarm[0], "shop"), Investigation([swarm[0]])

    case.answers.append(run(example("sealed-secrets.md", "seal")))
    run("rm url.txt production.env; cp -r production old")
    case.answers.append(run(example("sealed-secrets.md", "keys", {"retire-key": "retire-key -y"})))

    assert "has no changes" in run("skep deploy --env production")
    assert run(f"skep exec --environment production web {READ}").endswith(VALUES)
    refusal = run("cp old/* production; skep plan --env production", 1)
    assert re.search(r"production/settings.sealed:3: the key \w+ is retired", refusal)
    case.answers.append(run("cat production/*; skep stack history shop"))
    assert case.find_leaks() == []


def test_deployer_of_previews_seals_for_its_pattern_alone(swarm):
    run = write_project(swarm[0], "blog")
    run("skep cluster tls")
    run(example("sealed-secrets.md", "seal"))
    run("skep access apply policy.yaml; skep user create ci; skep token create --user ci > token")
    as_ci = "unset DOCKER_HOST; export DOCKER_CONFIG=$PWD/ci DOCKER_CONTEXT=ci no_proxy='*'\n"
    run(as_ci + f"DOCKER_CONTEXT= skep login --context ci --token-stdin {swarm[0].address} < token")
    names = {"deploy --env production": "deploy --env pr-7", "env production": "env 'pr-*'"}

    run(as_ci + example("sealed-secrets.md", "seal", names))

    assert run(f"skep exec --environment pr-7 web {READ}").endswith(VALUES)
    assert "lacks the right" in run(as_ci + "skep secret reseal --env production", 1)
    assert "not for blog-pr-7" in run(as_ci + "cp production/* preview; skep plan --env pr-7", 1)
    run("skep secret rotate-key; skep secret reseal --env production")
    audit = run(
        "skep secret retire-key -y $(skep secret keys -q | sed -n 2p); skep audit --format json"
    )
    assert "blog-pr-*_settings" in audit
    run(example("swarm.md", "backup"))
    assert find_leaks(swarm, shell.home(swarm[0]) / "blog", audit) == []
    run("skep access rm")
    assert "another scope" in run("skep plan --env production", 1)
    run("skep secret reseal --env production --hand-over; skep plan --env production")


@pytest.mark.slow
def test_database_follows_a_sealed_password_and_no_reverted_one(swarm):
    host, run = swarm[0], write_project(swarm[0], "postgres")
    compose = yaml.safe_load(example("database.md", "postgres"))
    compose["secrets"]["db_password"] = {"sealed": "db.sealed"}
    compose["services"]["db"] |= {
        "x-skep": {"database": "postgres"},
        "deploy": {"placement": {"constraints": [f"node.id=={host.info()['NodeID']}"]}},
    }
    (shell.home(host) / "postgres/compose.yaml").write_text(yaml.safe_dump(compose))
    host.docker("load", stdin=save_database("postgres"))

    def list_accepted():
        return [word for word in ("first", "second", "third") if accepts(host, "postgres", word)]

    run("echo first | skep secret seal db_password; cp db.sealed first; skep deploy")
    run("echo second | skep secret seal db_password; skep deploy")
    assert list_accepted() == ["second"]
    run("skep rollback; cp first db.sealed")
    assert "has a replaced credential" in run("skep deploy", 1)
    assert list_accepted() == ["second"]
    run("echo third | skep secret rotate postgres_db_password -")
    assert "has a replaced credential" in run("skep deploy", 1)
    assert list_accepted() == ["third"]
    assert "replaced credential" not in run(
        "echo third | skep secret seal db_password; skep deploy"
    )


def test_restored_cluster_opens_the_lines_whose_key_its_backup_has(swarm):
    manager, other = swarm
    other.docker("swarm", "leave", "--force")
    manager.docker("node", "rm", "--force", "host1")
    run = write_project(manager, "wiki")
    run(example("sealed-secrets.md", "seal", {"skep deploy --env production": ""}))
    run("docker swarm ca --rotate --quiet")
    run(example("swarm.md", "backup"))
    run("cp -r production old; skep secret rotate-key; skep secret reseal --env production")
    shutil.copytree(shell.home(manager) / "wiki", shell.home(other), dirs_exist_ok=True)
    manager.crash()

    shell.run(other, "rm url.txt production.env\n" + example("swarm.md", "restore"))

    assert "a backup that is older than the key" in shell.run(
        other, "skep plan --env production", 1
    )
    shell.run(other, "cp old/* production; skep deploy --env production")
    assert shell.run(other, f"skep exec --environment production web {READ}").endswith(VALUES)
