"""The examples of docs/reference/secrets.md, on three nodes."""

from __future__ import annotations

import re
import shutil
import subprocess
import time
from collections.abc import Iterator

import pytest

from tests.fakes.web_certificates import make_certificate
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import (
    create_service,
    remove_services,
    running_tasks,
    wait_for_tasks,
)
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.waiting import wait_until

NEEDS_NEW_SWARM = True  # the tests read the history of events
pytestmark = needs_hosts

LIMIT_VERSIONS = """\
echo s3cret | docker secret create --label skep.keep-versions=2 api-key -
skep cluster label skep.keep-versions=5
"""
GENERATE_SECRETS = """\
docker secret create --driver generate db-password
docker secret create --driver generate --label skep.generate=hex \
    --label skep.generate.renew=30d session-key
skep secret rotate session-key
"""
CREATE_EXPIRING_SECRETS = """\
docker secret create --label skep.expires=90d api-token token.txt
docker secret create certificate certificate.pem
skep secret history certificate
skep secret rotate --expires 2040-01-31 api-token new-token.txt
"""


@pytest.fixture
def manager(swarm: Cluster) -> Iterator[Host]:
    """Yield the first manager; afterwards remove all services, secrets and configs."""
    yield swarm[0]
    remove_services(swarm)
    for kind in ("secret", "config"):
        if ids := swarm[0].docker(kind, "ls", "-q").stdout.split():
            swarm[0].docker(kind, "rm", *ids, check=False)  # the leader may remove older versions


# Versions


def create_web(manager: Host) -> None:
    """Run three tasks with the secret `password` and the config `settings`; `bad` crashes them."""
    manager.docker("secret", "create", "password", "-", stdin=b"old")
    manager.docker("config", "create", "settings", "-", stdin=b"old")
    flags = ("--replicas=3", "--secret=password", "--config=settings", "--update-monitor=2s")
    script = "! grep -q bad /run/secrets/password && exec sleep 1000"
    create_service(manager, "web", *flags, "busybox", "sh", "-c", script)
    wait_for_tasks(manager, "web", 3)


def read_in_tasks(swarm: Cluster, *paths: str) -> list[str]:
    """Return the content of files in each container."""
    containers = [(host, id_) for host in swarm for id_ in host.docker("ps", "-q").stdout.split()]
    return [host.docker("exec", id_, "cat", *paths).stdout for host, id_ in containers]


def test_rotation_and_rollback_return_once_all_tasks_have_the_version(
    swarm: Cluster, manager: Host
) -> None:
    create_web(manager)
    (shell.home(manager) / "new-password.txt").write_text("new,")
    (shell.home(manager) / "settings.conf").write_text("new")

    output = shell.run(manager, example("use-secrets.md", "rotate"))

    assert "password would get version 2.\nweb: 3 tasks would be restarted\n" in output
    assert read_in_tasks(swarm, "/run/secrets/password", "/settings") == ["new,new"] * 3

    output = shell.run(manager, example("use-secrets.md", "rollback"))

    assert read_in_tasks(swarm, "/run/secrets/password") == ["old"] * 3
    assert re.search(r"^3 \(current\) .* root@host0 +rollback to 1 +web +-$", output, re.MULTILINE)
    assert len(re.findall(r"password +3 \(current\) +web +service .* running", output)) == 3
    filters = ("--filter=type=secret", "--filter=action=rotate", "--filter=action=rollback")
    events = manager.skep("events", "--since=5m", "--no-follow", *filters, "--format={{.Action}}")
    assert events.split()[-2:] == ["rotate", "rollback"]


def test_bad_value_stops_after_one_task_which_then_returns_to_the_old_value(
    swarm: Cluster, manager: Host
) -> None:
    create_web(manager)
    manager.docker("service", "update", "-d", "--update-monitor=5s", "--update-delay=1m", "web")
    before = {task["ID"] for task in running_tasks(manager, "web")}

    output = shell.run(manager, "echo bad | skep secret rotate password -", exit_code=1)

    assert "web has not completed the rotation: rollback completed: update rolled back" in output
    assert read_in_tasks(swarm, "/run/secrets/password") == ["old"] * 3
    assert len(before & {task["ID"] for task in running_tasks(manager, "web")}) == 2


def test_older_versions_are_removed_by_the_label_or_by_the_user(manager: Host) -> None:
    shell.run(manager, LIMIT_VERSIONS)

    shell.run(manager, "for n in 2 3 4; do echo $n | skep secret rotate api-key -; done")

    history = ("secret", "history", "-q", "api-key")
    wait_until(lambda: manager.skep(*history).split() == ["4", "3"], "the removal", 30)
    shell.run(manager, example("secrets.md", "remove-versions"))
    assert manager.docker("secret", "ls", "-q").stdout == ""
    manager.skep("cluster", "label", "skep.keep-versions=10")


def test_key_in_a_file_is_masked_rotated_alone_and_revoked_on_its_node(manager: Host) -> None:
    manager.docker("secret", "create", "shop_settings", "-", stdin=b"STRIPE_KEY=leaked\nMODE=a\n")
    check = "--health-cmd=. /run/secrets/shop_settings; echo is $STRIPE_KEY"
    flags = ("--secret=shop_settings", "--label=skep.secrets.change-mode=none", check)
    timing = ("--health-interval=300ms", "--update-monitor=1s", "--stop-grace-period=1s")
    place = "--constraint=node.hostname==host0"
    create_service(manager, "web", *flags, *timing, place, "busybox", "sleep", "1000")
    wait_for_tasks(manager, "web", 1)
    [task] = running_tasks(manager, "web")
    container = task["Status"]["ContainerStatus"]["ContainerID"]
    (shell.home(manager) / "new-key.txt").write_text("fresh\n")

    output = shell.run(manager, example("use-secrets.md", "revoke"))

    assert "Version 1 of shop_settings is revoked." in output
    read_all = ("exec", container, "sh", "-c", "cat /run/secrets/..[0-9]*/shop_settings")
    wait_until(
        lambda: manager.docker(*read_all, check=False).stdout == "STRIPE_KEY=fresh\nMODE=a\n",
        "the removal of the previous files",
    )
    health = manager.get(f"/containers/{container}/json")["State"]["Health"]
    assert {result["Output"] for result in health["Log"]} == {"is [secret]\n"}
    again = "echo leaked | skep secret rotate --dry-run --variable STRIPE_KEY shop_settings -"
    assert "STRIPE_KEY was revoked" in shell.run(manager, again, exit_code=1)
    assert "1 (revoked)" in manager.skep("secret", "history", "shop_settings")


# Change without a restart


# Environment variables


# Generated secrets and expiry


def _list_causes(manager: Host, name: str) -> list[str]:
    return [entry["Cause"] for entry in manager.get(f"/secrets/{name}/versions")]


def test_generated_secrets_reach_a_task_and_are_renewed(manager: Host) -> None:
    shell.run(manager, GENERATE_SECRETS)
    shell.run(manager, "docker secret create -d generate -l skep.generate.renew=5s brief")
    script = "cd /run/secrets; echo $(cat db-password) $(cat session-key); sleep 1000"
    secrets = ("--secret=db-password", "--secret=session-key")
    create_service(manager, "web", *secrets, "busybox", "sh", "-c", script)

    wait_until(
        lambda: re.fullmatch(
            r"[A-Za-z0-9]{32} [0-9a-f]{64}\n",
            manager.docker("service", "logs", "--raw", "web", check=False).stdout,
        ),
        "both values",
        60,
    )
    wait_until(lambda: "generated" in _list_causes(manager, "brief"), "a renewal", 60)
    manager.docker("secret", "rm", "brief")
    assert _list_causes(manager, "session-key") == ["generated", "created"]


def test_stack_keeps_its_generated_value_until_the_format_changes(manager: Host) -> None:
    stack = example("secrets.md", "generate-stack")
    stack = stack.replace("1000", "1000\n    stop_grace_period: 0s")
    (shell.home(manager) / "stack.yml").write_text(stack)
    (shell.home(manager) / "changed.yml").write_text(stack.replace("base64", "uuid"))
    deploy = "docker stack deploy --detach --resolve-image never keys -c"

    shell.run(manager, f"{deploy} stack.yml; {deploy} stack.yml")
    plan = shell.run(manager, "skep stack plan --resolve-image never -c stack.yml keys")
    assert "secret" not in plan
    assert _list_causes(manager, "keys_session-key") == ["created"]

    shell.run(manager, f"{deploy} changed.yml")
    assert _list_causes(manager, "keys_session-key") == ["rotated", "created"]


def test_label_block_deploys_the_same_stack_as_labels(manager: Host) -> None:
    idle = {"image: shop:1": "image: busybox\n    scale: 0"}
    (shell.home(manager) / "block.yml").write_text(example("label-syntax.md", "block", idle))
    (shell.home(manager) / "labels.yml").write_text(example("label-syntax.md", "labels", idle))

    shell.run(manager, "skep stack deploy --resolve-image never -c block.yml blocks")

    shell.run(
        manager, "skep stack plan --detailed-exitcode --resolve-image never -c labels.yml blocks"
    )
    assert manager.get("/services/blocks_web")["Spec"]["Labels"]["skep.http.port"] == "80"
    assert manager.get("/secrets/blocks_session_key")["Spec"]["Labels"]["skep.generate"] == "hex"
    manager.docker("stack", "rm", "blocks")


def test_doctor_and_metrics_warn_of_an_expiring_certificate(manager: Host) -> None:
    home, start_ns = shell.home(manager), time.time_ns() - 80 * 24 * 3600 * 10**9
    (home / "certificate.pem").write_bytes(make_certificate("a.test", start_ns=start_ns).pem)
    (home / "token.txt").write_text("old")
    (home / "new-token.txt").write_text("new")

    history = shell.run(manager, CREATE_EXPIRING_SECRETS)

    expires_at = manager.get("/secrets/certificate/versions")[0]["ExpiresAt"]
    assert expires_at[:19].replace("T", " ") in history
    assert manager.get("/secrets/api-token/versions")[0]["ExpiresAt"] == "2040-01-31T00:00:00Z"
    problem = f"secret certificate: a certificate in the current version expires at {expires_at}"
    assert problem in shell.run(manager, "skep doctor", exit_code=1)
    curl = f"curl -fsS --unix-socket {manager.root}/exec/manager.sock http://localhost/metrics"
    assert 'skep_secret_expiring{kind="secret",name="certificate"} 1.0' in shell.run(manager, curl)


@pytest.mark.skipif(not shutil.which("promtool"), reason="needs prometheus")
def test_promtool_accepts_the_alerts() -> None:
    rules = example("secrets.md", "alerts").encode()

    subprocess.run(["promtool", "check", "rules", "/dev/stdin"], input=rules, check=True)


# Secret drivers
