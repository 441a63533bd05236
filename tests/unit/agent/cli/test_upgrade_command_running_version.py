"""`skep upgrade --check` names the version of the daemon that runs."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.cli import upgrade_command


@pytest.mark.parametrize(
    ("components", "running"),
    [({"Engine": "0.2.0"}, "0.2.0"), ({"Engine": "29.8.0", "Skep": "0.3.0"}, "0.3.0")],
)
def test_running_version_is_skeps_own(
    monkeypatch: pytest.MonkeyPatch, components: dict[str, str], running: str
) -> None:
    listed = [{"Name": name, "Version": version} for name, version in components.items()]
    response = {"Version": components["Engine"], "Components": listed}
    monkeypatch.setattr(upgrade_command, "_fetch_json", lambda _socket, _path: response)

    assert upgrade_command.fetch_running_version(Path("skep.sock")) == running
