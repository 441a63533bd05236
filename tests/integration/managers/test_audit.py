"""The audit log of standalone managers, across a change of leader."""

from __future__ import annotations

from pathlib import Path

from tests.integration.managers.conftest import MakeManager
from tests.integration.managers.process import ManagerProcess
from tests.integration.managers.standalone import StandaloneCluster
from tests.support.waiting import wait_until


def create_config(manager: ManagerProcess, prefix: str) -> str:
    """Create configs until a write is acknowledged; return that config's name."""
    names: list[str] = []

    def is_acknowledged() -> bool:
        names.append(f"{prefix}{len(names)}")
        spec = {"Name": names[-1], "Data": "eA=="}
        return manager.request("POST", "/configs/create", spec).status == 201

    wait_until(is_acknowledged, timeout_s=60)
    return names[-1]


def test_each_acknowledged_write_has_one_record(make_manager: MakeManager, tmp_path: Path) -> None:
    cluster = StandaloneCluster(make_manager, tmp_path)
    cluster.start_all()
    first, second, _ = cluster.managers
    wait_until(lambda: second.request("POST", "/cluster/access", {}).status == 200, timeout_s=60)

    def list_objects() -> list[str]:
        page = second.get("/cluster/audit?kind=config")
        records = [] if page["Warnings"] else reversed(page["Records"])
        return [record["Object"] for record in records if record["Object"] in names]

    names = [create_config(second, "before")]
    first.kill()
    names.append(create_config(second, "after"))
    warnings = second.get("/cluster/audit")["Warnings"]
    cluster.start(first)
    wait_until(lambda: bool(list_objects()), timeout_s=60)

    assert any("the records of its manager could not be searched" in text for text in warnings)
    assert list_objects() == names
