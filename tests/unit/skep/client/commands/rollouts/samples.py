"""A daemon's answers about a rollout."""

from __future__ import annotations

from tests.unit.skep.client.commands.scripted_daemon import ScriptedResponse

NO_ROLLOUT = (404, {"message": "service web has no rollout"})


def rollout(state: str, **fields: object) -> ScriptedResponse:
    return 200, {
        "Service": "web", "Strategy": "canary", "State": state, "Message": state, "Step": 1,
        "Steps": [], "Share": 0, "StableRevision": 1, "NewRevision": 2, "Since": "",
        "StableTasks": 1, "NewTasks": 1, **fields,
    }  # fmt: skip
