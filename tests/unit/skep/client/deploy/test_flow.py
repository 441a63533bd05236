"""`skep stack deploy` warns of failed certificate orders, and refuses unsupported failover."""

from __future__ import annotations

from pathlib import Path

import pytest

from skep.client.main import main
from tests.fakes.scripted_daemon import ScriptedDaemon
from tests.unit.skep.client.deploy.harness import daemon

__all__ = ["daemon"]

DEPLOY = ["stack", "deploy", "--resolve-image=never", "--quiet", "shop"]


@pytest.mark.parametrize("is_unchanged", [False, True])
def test_failed_order_of_the_stack_gets_one_warning(
    daemon: ScriptedDaemon, capsys: pytest.CaptureFixture[str], is_unchanged: bool
) -> None:
    errors = [("shop_web", "no DNS"), ("shop_web", "no DNS"), ("shop_web", ""), ("blog", "other")]
    routes = [{"Service": name, "Port": 80, "CertificateError": error} for name, error in errors]
    daemon.responses["/cluster/gateway"] = {"Routes": routes, "Problems": []}
    daemon.responses["/stacks/shop/deploy"] = {"Revision": 2, "IsUnchanged": is_unchanged}

    assert main(DEPLOY) == 0
    assert capsys.readouterr().err == "Warning: no DNS. See `skep gateway status`.\n"


@pytest.mark.usefixtures("daemon")
def test_deploy_succeeds_although_its_certificates_cannot_be_checked(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(DEPLOY) == 0
    assert "cannot check the stack's certificates" in capsys.readouterr().err


FAILOVER_FILE = """
services:
  db:
    image: postgres:17
    volumes: ["rows:/var/lib/postgresql/data"]
    x-skep: {database: postgres, failover: true}
volumes:
  rows:
"""


@pytest.mark.parametrize("command", ["deploy", "plan"])
@pytest.mark.parametrize(
    ("release", "defaults", "message"),
    [
        ("0.4.0", "0.4.0", "failover needs Skep 0.5.0, and the server runs 0.4.0"),
        ("0.5.0", "0.3.0", "first deploy with `--defaults 0.5.0` and without failover"),
    ],
)
def test_failover_is_refused_on_an_old_manager_or_with_old_defaults(
    daemon, capsys, command, release, defaults, message
):
    Path("compose.yaml").write_text(FAILOVER_FILE)
    daemon.responses["/version"] = {"Components": [{"Name": "Skep", "Version": release}]}
    daemon.responses["/stacks/shop/settings"] = {"Defaults": defaults}

    assert main(["stack", command, "shop"]) == 1
    assert message in capsys.readouterr().err


def test_new_label_is_refused_on_an_old_manager(daemon, capsys):
    Path("compose.yaml").write_text(FAILOVER_FILE.replace(", failover: true", ""))
    daemon.responses["/version"] = {"Components": [{"Name": "Skep", "Version": "0.4.0"}]}
    daemon.responses["/stacks/shop/settings"] = {"Defaults": "0.4.0"}

    assert main(["stack", "deploy", "shop"]) == 1
    assert "the label skep.database of shop_db needs Skep 0.5.0" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("defaults", "kind", "running", "flag", "exit_code"),
    [
        ("0.5.0", "downtime", 0, "-q", 1),
        ("0.5.0", "downtime", 1, "-q", 0),
        ("0.5.0", "downtime", 0, "--detach", 0),
        ("0.5.0", "data", 0, "-q", 0),
        ("0.4.0", "downtime", 0, "-q", 0),
    ],
)
def test_deploy_without_changes_fails_while_a_service_is_down(
    daemon, defaults, kind, running, flag, exit_code
):
    hazard = {"Kind": kind, "Object": "service shop_web", "Message": "m", "Remedy": "r"}
    web = {"Name": "shop_web", "Image": "web", "RunningTasks": running, "DesiredTasks": 1}
    daemon.responses["/stacks/shop"]["Services"] = [web]
    daemon.responses["/stacks/shop/deploy"] |= {
        "IsUnchanged": True,
        "Defaults": defaults,
        "Hazards": [hazard],
    }

    assert main(["deploy", "--stack=shop", "--resolve-image=never", flag]) == exit_code
