"""The examples of docs/secrets.md, on three nodes."""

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
from tests.integration.cluster.services import create_service, remove_services
from tests.integration.node.node import wait_until
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example

pytestmark = needs_hosts


@pytest.fixture
def manager(swarm: Cluster) -> Iterator[Host]:
    """Yield the first manager; afterwards remove all services, secrets and configs."""
    yield swarm[0]
    remove_services(swarm)
    for kind in ("secret", "config"):
        if ids := swarm[0].docker(kind, "ls", "-q").stdout.split():
            swarm[0].docker(kind, "rm", *ids, check=False)  # the leader may remove older versions


# Versions


def test_rotated_secret_and_config_reach_the_task(manager: Host) -> None:
    manager.docker("secret", "create", "password", "-", stdin=b"old")
    manager.docker("config", "create", "settings", "-", stdin=b"old")
    script = "echo $(cat /run/secrets/password /settings); sleep 1000"
    create_service(
        manager, "web", "--secret=password", "--config=settings", "busybox", "sh", "-c", script
    )
    (shell.home(manager) / "new-password.txt").write_text("new password\n")
    (shell.home(manager) / "settings.conf").write_text("new settings\n")

    shell.run(manager, example("secrets.md", "rotate"))

    wait_until(
        lambda: (
            "new password new settings"
            in manager.docker("service", "logs", "web", check=False).stdout
        ),
        "both new versions",
        60,
    )


# Change without a restart


# Environment variables


# Generated secrets and expiry


def _list_causes(manager: Host, name: str) -> list[str]:
    return [entry["Cause"] for entry in manager.get(f"/secrets/{name}/versions")]


def test_generated_secrets_reach_a_task_and_are_renewed(manager: Host) -> None:
    shell.run(manager, example("secrets.md", "generate"))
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


def test_doctor_and_metrics_warn_of_an_expiring_certificate(manager: Host) -> None:
    home, start_ns = shell.home(manager), time.time_ns() - 80 * 24 * 3600 * 10**9
    (home / "certificate.pem").write_bytes(make_certificate("a.test", start_ns=start_ns).pem)
    (home / "token.txt").write_text("old")
    (home / "new-token.txt").write_text("new")

    history = shell.run(manager, example("secrets.md", "expires"))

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
