"""The details that a request's body adds to its record."""

from __future__ import annotations

from skep.api.access.request import Exchange
from skep.api.access.table import find_operation
from skep.api.audit.core.details import extract_details
from skep.api.types.runs import OneOffRequest


def test_one_off_task_is_recorded_with_its_command_but_not_its_variables() -> None:
    operation, _ = find_operation("POST", "/services/db/one-off")
    body = OneOffRequest(Entrypoint=["psql"], Cmd=["-l"], User="root", Env=["PASSWORD=hunter2"])

    details = extract_details(operation, Exchange(body=body))

    assert details == {"command": ["psql", "-l"], "as": "root"}
