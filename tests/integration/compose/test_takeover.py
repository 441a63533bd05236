"""A stack that `docker stack deploy` created keeps its tasks when Skep deploys the same files."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from skep.api.types.deploys.stacks import StackPlan
from skep.client.main import main
from tests.integration.compose.corpus import (
    SHELL,
    STACK_CASES,
    deploy_with_docker,
    list_files,
    needs_docker,
    run_docker,
)
from tests.integration.managers.process import ManagerProcess
from tests.support.ports import free_port
from tests.support.waiting import wait_until

pytestmark = needs_docker


@pytest.fixture(scope="module")
def host() -> str:
    return f"tcp://127.0.0.1:{free_port()}"


@pytest.fixture(scope="module")
def manager(tmp_path_factory: pytest.TempPathFactory, host: str) -> Iterator[ManagerProcess]:
    """Provide a manager without workers, and with the external objects of the corpus."""
    manager = ManagerProcess(tmp_path_factory.mktemp("cluster") / "m1")
    try:
        assert manager.start("--peer", manager.address, "--host", host)["ready"]
        wait_until(lambda: manager.request("GET", "/nodes").status == 200)
        content = {"Name": "outside", "Data": "eA=="}
        network = {"Name": "outside", "Driver": "overlay"}
        for kind, spec in {"networks": network, "secrets": content, "configs": content}.items():
            assert manager.request("POST", f"/{kind}/create", spec).status == 201
        yield manager
    finally:
        manager.kill()


@pytest.mark.parametrize("case", STACK_CASES, ids=lambda case: case.name)
def test_plan_after_docker_stack_deploy_changes_only_labels(
    case: Path,
    manager: ManagerProcess,
    host: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    name = case.name
    deploy_with_docker(host, tmp_path, list_files(case), name)
    monkeypatch.setattr("os.environ", SHELL | {"DOCKER_CONFIG": str(tmp_path)})
    flags = ["-H", host, "--resolve-image=never", "--format=json"]

    main(["stack", "plan", *flags, "-c", ",".join(list_files(case)), name])

    monkeypatch.undo()
    run_docker(host, tmp_path, "stack", "rm", name)  # its ports are needed again
    wait_until(lambda: not manager.get("/services"))
    output = capsys.readouterr()
    assert output.out, output.err
    plan = msgspec.json.decode(output.out, type=StackPlan)
    assert {change.Action for change in plan.Changes} <= {"update"}
    changed = [field.Path for change in plan.Changes for field in change.Fields]
    assert [path for path in changed if not path.startswith("Labels.skep.")] == []
    assert [change.Name for change in plan.Changes if change.Tasks and change.Tasks.Replaced] == []
