"""Questions and exit codes for blocking hazards, against a scripted daemon."""

from __future__ import annotations

import io

import msgspec
import pytest

from skep.api.types.deploys.hazards import Hazard, describe_stop
from skep.client.deploy import send
from tests.unit.skep.client.commands.scripted_daemon import run_scripted

HAZARD = Hazard(Kind="data", Object="service db", Message="m", Remedy="r").as_blocking("pg")
HISTORY, STARTED = (200, []), (200, {"Revision": 3})
REFUSED = 400, {"message": describe_stop("shop", [HAZARD])}
PLAN = (
    200,
    {"Stack": "shop", "Revision": 1, "Defaults": "0.5.0", "Hazards": [msgspec.to_builtins(HAZARD)]},
)


def test_script_gets_the_flag_and_no_question(capsys) -> None:
    assert run_scripted([HISTORY, REFUSED], "stack", "rollback", "shop", "-d") == 1
    assert f"add --accept {HAZARD.Name}" in capsys.readouterr().err


@pytest.mark.parametrize(("answer", "later", "exit_code"), [("y", [STARTED], 0), ("", [], 1)])
def test_request_is_sent_again_only_after_a_yes(monkeypatch, answer, later, exit_code) -> None:
    monkeypatch.setattr(send, "_has_user", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO(answer))

    assert (
        run_scripted([HISTORY, REFUSED, PLAN, *later], "stack", "rollback", "shop", "-d")
        == exit_code
    )


def test_dry_run_prints_the_flag(capsys) -> None:
    assert run_scripted([PLAN], "stack", "rollback", "shop", "--dry-run") == 0
    assert f"add --accept {HAZARD.Name}" in capsys.readouterr().err


def test_hazard_that_old_defaults_let_pass_names_the_new_defaults(capsys) -> None:
    started = 200, PLAN[1] | {"Defaults": "0.4.0"}

    assert run_scripted([HISTORY, started], "stack", "rollback", "shop", "-d") == 0
    assert "`--defaults 0.5.0`" in capsys.readouterr().err
