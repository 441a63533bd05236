"""In-memory DNS zones, and the secret that describes a zone."""

from __future__ import annotations

import asyncio
import json

from manager.gateway.dns01.request import TxtAction, TxtError, TxtRequest

APEX = "preview.example.com"
WILDCARD = f"*.{APEX}"
CHALLENGE = f"_acme-challenge.{APEX}"
TOKEN = "Token-0f-the-Zone"


def format_zone(options: dict | None = None, **keys: object) -> bytes:
    """Return one `[[zone]]`, by default for WILDCARD."""
    defaults = {"name": "example.com", "wildcards": [WILDCARD], "provider": "powerdns", "delay": 0}
    tables = {"[[zone]]": defaults | keys, "[zone.options]": options or {"auth_token": TOKEN}}
    return "".join(
        f"{header}\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in table.items())
        for header, table in tables.items()
    ).encode()


class FakeZones:
    """Zones that accept TOKEN. `send` implements `SendTxtRequest`.

    failing: the actions that fail. hanging: the actions that take effect, but never return.
    """

    def __init__(self) -> None:
        self.values: set[tuple[str, str]] = set()
        self.failing: set[TxtAction] = set()
        self.hanging: set[TxtAction] = set()
        self.actions: list[TxtAction] = []

    async def send(self, request: TxtRequest) -> None:
        self.actions.append(request.action)
        values = {(request.name, value) for value in request.values}
        if request.action in self.failing:
            raise TxtError(f"{request.action} failed")
        match request.action:
            case TxtAction.ADD | TxtAction.REMOVE if request.zone.options["auth_token"] != TOKEN:
                raise TxtError("wrong token")
            case TxtAction.ADD:
                self.values |= values
            case TxtAction.REMOVE:
                self.values -= values
            case TxtAction.CHECK_PRESENT if values - self.values:
                raise TxtError("a server lacks the values")
            case TxtAction.CHECK_ABSENT if values & self.values:
                raise TxtError("a server has the values")
        if request.action in self.hanging:
            await asyncio.Event().wait()
