"""A fake daemon, and its answers during a deploy."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.fakes.scripted_daemon import ScriptedDaemon
from tests.unit.skep.client.commands.scripted_daemon import ScriptedResponse

ENVIRONMENT = {
    "Name": "pr-12",
    "Addresses": ["https://pr-12.test"],
    "ExpiresAt": "2027-01-05T12:00:00Z",
}
COMPOSE_FILE = """
services:
  web:
    image: web
    deploy: {labels: {skep.http.port: 80, skep.http.host: a.test, skep.http.certificate: acme}}
"""
NOT_FOUND = (404, {"message": "stack shop not found"})
PLAN = {"Stack": "shop", "ID": "1", "Changes": [], "Warnings": [], "Errors": []}


@pytest.fixture
def daemon(
    scripted_daemon: ScriptedDaemon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> ScriptedDaemon:
    (tmp_path / "compose.yaml").write_text(COMPOSE_FILE)
    monkeypatch.chdir(tmp_path)
    scripted_daemon.responses = {
        "/stacks/shop/settings": {"Defaults": "0.4.0"},
        "/cluster/compatibility": {"Level": "0.4.0"},
        "/stacks/shop/revisions": [],
        "/stacks/shop/deploy": {"Revision": 2},
        "/stacks/shop": status("deployed")[1] | {"Services": []},
    }
    return scripted_daemon


def status(state: str, service_state: str | None = None, reason: str = "") -> ScriptedResponse:
    revision = {
        "Number": 2, "State": state, "Reason": reason, "Summary": "", "Author": "",
        "CreatedAt": "", "EndedAt": None, "Errors": [],
    }  # fmt: skip
    web = {"Name": "web", "Image": "", "RunningTasks": 0, "DesiredTasks": 1, "State": service_state}
    return 200, {"Name": "shop", "Revision": revision, "Services": [web]}
