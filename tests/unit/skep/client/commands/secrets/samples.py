"""A daemon's answer about a rotation."""

from __future__ import annotations

from tests.unit.skep.client.commands.scripted_daemon import ScriptedResponse


def status(state: str, *, is_current: bool = True, is_pending: bool = False) -> ScriptedResponse:
    web = {"Service": "web", "State": state, "Message": "why", "IsPending": is_pending}
    return 200, {"IsCurrent": is_current, "Services": [web]}
