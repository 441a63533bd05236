"""Managers keep their history in files, and give each other the steps that they lack."""

import pytest
from structlog.testing import capture_logs

from manager.monitoring.history.files import HistoryFiles
from manager.monitoring.history.loop import HistoryLoop
from manager.monitoring.history.rpc import HistoryService
from manager.reporting.history import History, HistoryStep, pack_traffic, pack_usage
from skep.api.errors import Unavailable
from skep.api.types.monitoring.usage import Usage
from tests.fakes.clock import FakeClock

NOW_S = 1_700_000_100  # a multiple of 300


def build_step(age_s, covered_s=30, nodes=1):
    return HistoryStep(
        step_s=30,
        start_s=NOW_S - age_s,
        covered_s=covered_s,
        nodes=pack_usage({f"node{number:021}": Usage(1, 2, 3, 4) for number in range(nodes)}),
        traffic=pack_traffic({"web": [10, 1]}),
    )


class Manager:
    """A manager's history and its loop. Messages go straight to `leader`."""

    def __init__(self, directory, *steps, leader=None):
        self.clock, self.history, self.leader = FakeClock(NOW_S * 10**9), History(), leader
        for step in steps:
            self.history.add(step, NOW_S)
        self.loop = HistoryLoop(
            self.history, HistoryFiles(directory), self.clock, lambda: "leader", self._exchange
        )

    async def _exchange(self, _address, message):
        if self.leader is None:
            raise Unavailable("no answer")
        return HistoryService(self.leader.history, self.leader.clock).Exchange(message, None)

    async def catch_up(self):
        for rounds in range(1, 20):
            if not await self.loop.exchange_steps():
                return rounds
        raise AssertionError("the exchange does not end")

    @property
    def steps(self):
        return {step.key: step for step in self.history}


async def test_restarted_manager_has_its_fine_and_folded_steps(tmp_path):
    manager = Manager(tmp_path, *(build_step(age_s) for age_s in range(30, 331, 30)))
    await manager.loop.fold_and_save()

    restarted = Manager(tmp_path)
    await restarted.loop.load()

    assert restarted.steps == manager.steps
    coarse = restarted.history.get((300, NOW_S - 300))
    assert (coarse.covered_s, coarse.nodes) == (300, build_step(0).nodes)
    assert coarse.traffic == pack_traffic({"web": [100, 10]})


async def test_files_of_old_steps_are_removed(tmp_path):
    manager = Manager(tmp_path, build_step(30))
    names = []
    for delay_s in (0, 3700, 86400):
        manager.clock.advance(delay_s)
        await manager.loop.fold_and_save()
        names.append(sorted(path.name.split("-")[0] for path in tmp_path.iterdir()))

    assert names == [["30", "300"], ["300"], []]


@pytest.mark.parametrize(
    ("damage", "reason"),
    [
        (lambda data: b"", "not a step"),
        (lambda data: data[:-1], "checksum"),
        (lambda data: data[:8] + b"\2" + data[9:], "version 2"),
    ],
)
async def test_damaged_file_is_dropped_with_an_event(tmp_path, damage, reason):
    await Manager(tmp_path, build_step(60), build_step(90)).loop.fold_and_save()
    path = tmp_path / f"30-{NOW_S - 60}"
    path.write_bytes(damage(path.read_bytes()))
    restarted = Manager(tmp_path)

    with capture_logs() as events:
        await restarted.loop.load()
    await restarted.loop.fold_and_save()

    assert [(e["event"], reason in e["error"]) for e in events] == [("history.file_dropped", True)]
    assert (list(restarted.history), path.exists()) == ([build_step(90)], False)


async def test_steps_are_saved_once_the_disk_works_again(tmp_path):
    directory = tmp_path / "missing" / "history"
    manager = Manager(directory, build_step(60))
    with pytest.raises(FileNotFoundError):
        await manager.loop.fold_and_save()

    directory.parent.mkdir()
    await manager.loop.fold_and_save()

    assert [path.name for path in directory.iterdir()] == [f"30-{NOW_S - 60}"]


async def test_leader_and_follower_end_with_the_best_steps_of_both(tmp_path):
    old = [build_step(age_s, nodes=5000) for age_s in range(120, 600, 30)]
    leader = Manager(tmp_path, build_step(30), build_step(60, covered_s=10), build_step(90))
    follower = Manager(tmp_path, *old, build_step(60), build_step(90, covered_s=5), leader=leader)

    rounds = await follower.catch_up()

    expected = [*old, *map(build_step, (30, 60, 90))]
    assert leader.steps == follower.steps == {step.key: step for step in expected}
    assert rounds > 4  # in portions


async def test_exchange_with_a_wrong_clock_ends(tmp_path):
    leader = Manager(tmp_path, build_step(30))
    follower = Manager(tmp_path, build_step(60), leader=leader)
    leader.clock.advance(10 * 86400)

    assert await follower.catch_up() == 2
    assert list(leader.history) == [build_step(30)]


async def test_unreachable_leader_is_no_error(tmp_path):
    assert await Manager(tmp_path, build_step(30)).catch_up() == 1
