"""`skep stack deploy --queue` and `--replace` wait for their turn, against a scripted daemon."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace

from manager.stacks.core.refusals import DeployInProgress, JobInProgress
from manager.state.objects.stack import StackRevision
from skep.api.types.deploys.stacks import StackDeployRequest, StackSpec
from skep.client import waiting
from skep.client.compose.load import LoadedStack
from skep.client.deploy import flow
from skep.client.deploy.request import PreparedDeploy
from tests.unit.skep.client.commands.scripted_daemon import run_scripted
from tests.unit.skep.client.deploy.harness import status

RUNNING = StackRevision(id="shop.2", stack="shop", number=2)
BUSY = (409, {"message": DeployInProgress(RUNNING).message})
MIGRATING = (409, {"message": JobInProgress(RUNNING, ["shop_migrate"]).message})
HISTORY, STARTED = (200, []), (200, {"Revision": 3})
DEPLOYING = status("deploying", "starting")


@pytest.fixture(autouse=True)
def _skip_files(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    request = StackDeployRequest(Spec=StackSpec(Name="shop"))
    loaded = LoadedStack(request.Spec, ())

    def prepare(_api, options):
        return PreparedDeploy(replace(request, Replace=options.replace), loaded)

    monkeypatch.setattr(flow, "prepare_deploy", prepare)
    monkeypatch.setattr(waiting, "_POLL_S", 0)
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text("services: {}")


def test_queued_deploy_waits_for_each_deploy_that_is_ahead(
    capsys: pytest.CaptureFixture[str],
) -> None:
    turn = [DEPLOYING, BUSY, DEPLOYING, status("rolling_back"), status("rolled_back")]
    responses = [HISTORY, *turn, *turn, status("rolled_back"), STARTED, status("deployed")]

    assert run_scripted(responses, "stack", "deploy", "--queue") == 0
    assert (
        "Waiting, because revision 2 of stack shop is still deploying." in capsys.readouterr().out
    )


def test_replacing_deploy_tries_again_once_the_migration_has_ended() -> None:
    ready = status("deploying", "ready")
    responses = [HISTORY, DEPLOYING, MIGRATING, DEPLOYING, DEPLOYING, ready, ready, STARTED]

    assert run_scripted(responses, "stack", "deploy", "--replace", "--detach") == 0


def test_queued_deploy_that_times_out_says_that_it_has_not_started(
    capsys: pytest.CaptureFixture[str],
) -> None:
    responses = [HISTORY, DEPLOYING, BUSY, DEPLOYING]

    assert run_scripted(responses, "stack", "deploy", "--queue", "--timeout=10ms") == 4
    assert "this deploy has not started" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("flags", "responses"),
    [((), [BUSY]), (("--queue",), [DEPLOYING, (409, {"message": "plan again"})])],
)
def test_other_refusals_end_the_command(flags: tuple, responses: list) -> None:
    assert run_scripted([HISTORY, *responses], "stack", "deploy", *flags) == 1


@pytest.mark.parametrize(("flags", "exit_code"), [((), 1), (("--queue",), 0)])
def test_plan_accepts_a_deploy_that_it_would_wait_for(flags: tuple, exit_code: int) -> None:
    plan = {
        "Stack": "shop",
        "ID": "1",
        "Changes": [],
        "Warnings": [],
        "Errors": [BUSY[1]["message"]],
    }

    assert run_scripted([(200, plan)], "stack", "plan", *flags) == exit_code


@pytest.mark.parametrize("flag", ["--replace", "--skip-canary"])
def test_manager_that_would_ignore_a_flag_gets_no_deploy(flag: str) -> None:
    responses = [HISTORY, (404, {"message": "page not found"})]

    assert run_scripted(responses, "stack", "deploy", flag, level="") == 1
