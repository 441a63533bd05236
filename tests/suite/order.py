"""Order the test files, and group those that one worker runs in turn."""

from __future__ import annotations

import json
import tempfile
from collections import defaultdict
from dataclasses import dataclass
from functools import cache
from itertools import chain
from pathlib import Path
from types import ModuleType

import pytest
from xdist.remote import Producer
from xdist.scheduler import LoadFileScheduling, Scheduling
from xdist.workermanage import WorkerController

from skep.process.times import parse_duration_ns

_TESTS = Path(__file__).parents[1]
# An idle PostgreSQL group uses much CPU time, and several at once miss their deadlines.
_FAILOVER = "integration/failover"
# Long files start early, so that the workers finish at about the same time.
_LONGEST_FIRST = (
    _FAILOVER,
    "apps/pocketbase",
    "releases",
    "integration/machines",
    "integration/application",
    "integration/cluster",
    "integration/node/builder",
    "manual",
    "integration/node",
    "integration/node/gateway",
    "stateful",
    "consensus",
    "integration/managers",
    "sim",
)
_RANKS = {_TESTS / folder: rank for rank, folder in enumerate(_LONGEST_FIRST)}

HAS_SUCCESSOR = pytest.StashKey[bool]()
"""Set on a test module whose swarm the next file can use."""


@dataclass(frozen=True)
class SwarmShape:
    """The swarm that a test file asks for by its constants."""

    size: int
    managers: int
    heartbeat: str
    has_tls: bool
    is_shared: bool


def read_shape(module: ModuleType) -> SwarmShape:
    """Return the shape of a test file's swarm."""
    constants = vars(module)
    has_tls = constants.get("HAS_TLS", False)
    return SwarmShape(
        size=constants.get("HOSTS", 3),
        managers=constants.get("MANAGERS", 1),
        heartbeat=constants.get("HEARTBEAT", "5s"),
        has_tls=has_tls,
        # Files with a TLS port apply a policy, which cleaning does not undo.
        is_shared=not has_tls and not constants.get("NEEDS_NEW_SWARM"),
    )


@pytest.hookimpl(trylast=True)  # after the selection of tests
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    files: defaultdict[pytest.Module, list[pytest.Item]] = defaultdict(list)
    for item in items:
        files[item.getparent(pytest.Module)].append(item)

    swarms: defaultdict[str, list[pytest.Module]] = defaultdict(list)
    other_files = []
    for file, tests in files.items():
        uses_swarm = any("shared_swarm" in test.fixturenames for test in tests)
        if uses_swarm and (shape := read_shape(file.obj)).is_shared:
            swarms[f"{shape.size}-hosts-{shape.managers}-managers"].append(file)
        else:
            other_files.append(file)

    for group in swarms.values():
        # A longer heartbeat applies at once, and a shorter one only after the old period.
        group.sort(key=lambda file: parse_duration_ns(read_shape(file.obj).heartbeat))
        for file in group[:-1]:
            file.stash[HAS_SUCCESSOR] = True
    other_files.sort(key=lambda file: _RANKS.get(file.path.parent, len(_RANKS)))
    shared_files = chain(*sorted(swarms.values(), key=len, reverse=True))
    items[:] = [test for file in chain(shared_files, other_files) for test in files[file]]

    worker = getattr(config, "workerinput", {})
    if worker.get("workerid") == "gw0" and "groups_file" in worker:
        groups = {file.nodeid: name for name, group in swarms.items() for file in group}
        groups |= {f.nodeid: _FAILOVER for f in other_files if f.path.parent == _TESTS / _FAILOVER}
        Path(worker["groups_file"]).write_text(json.dumps(groups))


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("dist") == "loadfile":
        config.pluginmanager.register(_Controller(config))


class _Controller:
    """Gets the groups from the first worker, since xdist's controller imports no test file.

    `--dist loadgroup` cannot do this: with pytest 9.2, xdist 3.8 ignores its marks.
    """

    def __init__(self, config: pytest.Config) -> None:
        self._file = tempfile.NamedTemporaryFile()  # noqa: SIM115 - closed with the run
        config.add_cleanup(self._file.close)

    def pytest_configure_node(self, node: WorkerController) -> None:
        node.workerinput["groups_file"] = self._file.name

    def pytest_xdist_make_scheduler(self, config: pytest.Config, log: Producer) -> Scheduling:
        read_groups = cache(lambda: json.load(self._file))

        class GroupScheduling(LoadFileScheduling):
            def _split_scope(self, nodeid: str) -> str:
                file = super()._split_scope(nodeid)
                return read_groups().get(file, file)

        return GroupScheduling(config, log)
