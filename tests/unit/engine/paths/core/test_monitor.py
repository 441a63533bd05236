"""The schedule of probes and the states of paths, on simulated links."""

from __future__ import annotations

import random
from collections import defaultdict
from dataclasses import dataclass

import pytest

from engine.paths.core.frames import SMALL_BYTES, ProbeKind
from engine.paths.core.monitor import PATHS_PER_ROUND, ROUND_TICKS, PathMonitor
from engine.paths.core.routes import PathKey, ProbedNetwork, list_paths
from skep.api.types.networking.overlay import Member, probe_partner_id

MTU = 1450
SECOND = 10  # ticks


@dataclass
class Link:
    """The way to a peer and back."""

    is_up: bool = True
    round_trip_ticks: int = 1
    loss: float = 0  # in each direction
    mtu: int = MTU
    ignores_pings: bool = False


def key(peer: int) -> PathKey:
    return PathKey(f"node{peer}", is_encrypted=False)


class World:
    """A monitor with peers. The address of a task is 10.PEER.PEER.NUMBER."""

    def __init__(self, peers: int = 1, tasks: int = 1, *, are_used: bool = True) -> None:
        self.monitor = PathMonitor(0xFFFFFFF0)
        self.links = [Link() for _ in range(peers)]
        self.ended: set[str] = set()
        self.busy: set[int] = set()
        self.probes: list[tuple[int, int]] = []  # peer and size
        self.was_withdrawn = False
        self._random = random.Random(1)
        self._answers: defaultdict[int, list[int]] = defaultdict(list)
        self.members = {"own": Member(id="own", addresses=("10.255.0.1",), node_id="own")}
        for peer in range(peers):
            for number in range(tasks):
                id_ = f"t{peer}.{number}" if are_used else probe_partner_id(f"n{peer}")
                self.members[id_] = Member(
                    id=id_,
                    addresses=(f"10.{peer // 256}.{peer % 256}.{number}",),
                    node_id=f"n{peer}",
                    node_address=f"node{peer}",
                )
        self.announce()

    def announce(self) -> None:
        targets = {id_ for id_ in self.members if id_.startswith("t")}
        network = ProbedNetwork(
            id="net",
            port=4789,
            mtu=MTU,
            is_encrypted=False,
            members=dict(self.members),
            target_ids=targets,
        )
        self.monitor.set_paths(list_paths("own", [network]))

    def step(self) -> None:
        ticks = self.monitor.ticks_to_sleep
        now = self.monitor.tick + ticks
        tokens = [t for at in sorted(self._answers) if at <= now for t in self._answers.pop(at)]
        heard = [key(peer) for peer in self.busy if self.links[peer].is_up]
        for token, (route, kind, size) in self.monitor.advance(ticks, tokens, heard):
            _, high, low, _ = map(int, route.responder[0].split("."))
            link = self.links[peer := 256 * high + low]
            self.probes.append((peer, size))
            if (
                link.is_up
                and size <= link.mtu
                and route.responder[0] not in self.ended
                and not (link.ignores_pings and kind is ProbeKind.ECHO)
                and self._random.random() < (1 - link.loss) ** 2
            ):
                self._answers[now + link.round_trip_ticks].append(token)
        self.was_withdrawn |= bool(self.monitor.withdrawn)

    def run(self, ticks: int) -> None:
        end = self.monitor.tick + ticks
        while self.monitor.tick < end:
            self.step()

    def count_ticks_until(self, *, is_withdrawn: bool, peer: int = 0) -> int:
        start = self.monitor.tick
        while (key(peer) in self.monitor.withdrawn) != is_withdrawn:
            self.step()
            assert self.monitor.tick - start < 100 * SECOND
        return self.monitor.tick - start

    def list_limits(self) -> list[int]:
        return [path.mtu_discovery.limit_bytes for path in self.monitor.list_broken()]


@pytest.mark.parametrize("phase", range(ROUND_TICKS))
def test_dead_peer_is_withdrawn_within_eight_ticks(phase: int) -> None:
    world = World(PATHS_PER_ROUND)
    world.run(5 * SECOND + phase)

    world.links[0].is_up = False

    assert world.count_ticks_until(is_withdrawn=True) <= 8
    assert world.monitor.withdrawn == {key(0)}


def test_short_failure_is_not_reported_but_a_lasting_one_is() -> None:
    world = World()
    world.run(SECOND)
    world.links[0].is_up = False
    world.count_ticks_until(is_withdrawn=True)
    assert world.monitor.list_broken() == []

    world.run(2 * SECOND)
    assert [path.key for path in world.monitor.list_broken()] == [key(0)]

    world.links[0].is_up = True
    assert world.count_ticks_until(is_withdrawn=False) < 2 * SECOND
    assert world.monitor.list_broken() == []


@pytest.mark.slow_cases
@pytest.mark.parametrize("round_trip_ticks", [1, 2, 4, 8])
def test_slow_and_lossy_link_causes_no_alarm_in_an_hour(round_trip_ticks: int) -> None:
    world = World()
    world.links[0] = Link(round_trip_ticks=round_trip_ticks, loss=0.01)

    for _ in range(3600):
        world.run(SECOND)
        assert world.monitor.list_broken() == []

    assert not world.was_withdrawn


def test_sudden_round_trip_of_300_ms_causes_no_alarm() -> None:
    world = World()
    world.run(5 * SECOND)

    world.links[0].round_trip_ticks = 4
    world.run(10 * SECOND)

    assert not world.was_withdrawn


def test_peer_beyond_the_time_out_is_restored_and_stays() -> None:
    world = World()
    world.links[0].round_trip_ticks = 15
    world.run(10 * SECOND)

    world.was_withdrawn = False
    world.run(60 * SECOND)

    assert not world.was_withdrawn


def test_flapping_path_is_held_longer_each_time_until_it_is_stable() -> None:
    world = World()

    def flap() -> int:
        world.links[0].is_up = False
        world.count_ticks_until(is_withdrawn=True)
        world.links[0].is_up = True
        return world.count_ticks_until(is_withdrawn=False) // SECOND

    world.run(SECOND)
    assert [flap() for _ in range(6)] == [1, 2, 4, 8, 16, 16]
    world.run(31 * SECOND)
    assert flap() == 1


def test_other_tasks_answer_for_those_that_have_ended() -> None:
    world = World(tasks=6)
    world.run(SECOND)

    world.ended = {f"10.0.0.{number}" for number in range(5)}
    world.run(10 * SECOND)

    assert not world.was_withdrawn


def test_probes_to_removed_tasks_do_not_count() -> None:
    world = World(tasks=20)
    world.run(SECOND)
    world.ended = {f"10.0.0.{number}" for number in range(19)}
    while not world.monitor.is_about_to_withdraw:
        world.step()

    for number in range(19):
        del world.members[f"t0.{number}"]
    world.announce()
    world.run(10 * SECOND)

    assert not world.was_withdrawn


def test_task_that_ignores_pings_is_not_withdrawn() -> None:
    world = World()
    world.links[0].ignores_pings = True

    world.run(30 * SECOND)

    assert (world.was_withdrawn, world.monitor.is_settled) == (False, True)


def test_removed_peer_is_neither_withdrawn_nor_reported() -> None:
    world = World()
    world.links[0].is_up = False
    world.run(10 * SECOND)

    del world.members["t0.0"]
    world.announce()

    assert (world.monitor.withdrawn, world.monitor.list_broken()) == (set(), [])


def test_peer_without_a_route_is_not_withdrawn() -> None:
    world = World()
    world.links[0].is_up = False
    world.run(10 * SECOND)

    del world.members["own"]
    world.announce()
    world.run(10 * SECOND)

    assert world.monitor.withdrawn == set()


def test_peer_without_a_route_is_no_longer_reported_for_large_packets() -> None:
    world = World()
    world.links[0].mtu = 1350
    world.run(15 * SECOND)
    assert world.list_limits() == [1350]

    del world.members["own"]
    world.announce()
    world.run(SECOND)

    assert world.monitor.list_broken() == []


@pytest.mark.parametrize("mtu", [526, 1023, 1350, 1449])
def test_largest_size_is_found_and_forgotten_after_a_repair(mtu: int) -> None:
    world = World()
    world.run(SECOND)

    world.links[0].mtu = mtu
    world.run(13 * SECOND)
    assert (world.list_limits(), world.was_withdrawn) == ([mtu], False)

    world.links[0].mtu = mtu - 20
    world.run(20 * SECOND)
    assert world.list_limits() == [mtu - 20]

    world.links[0].mtu = MTU
    world.run(6 * SECOND)
    assert world.list_limits() == []


def test_requested_checks_end_with_the_present_limit() -> None:
    world = World(are_used=False)
    world.run(2 * SECOND)
    world.links[0].mtu = 1300

    world.monitor.request_checks()
    while not world.monitor.is_settled:
        world.step()

    assert world.list_limits() == [1300]


@pytest.mark.parametrize(("is_back", "broken_count"), [(True, 0), (False, 1)])
def test_requested_checks_probe_a_failed_path_again(is_back: bool, broken_count: int) -> None:
    """The peers of a node that was down accept its probes only once they learn of its return."""
    world = World(are_used=False)
    world.run(2 * SECOND)
    world.links[0].is_up = False
    world.run(10 * SECOND)
    world.links[0].is_up = is_back

    world.monitor.request_checks()
    while not world.monitor.is_settled:
        world.step()

    assert len(world.monitor.list_broken()) == broken_count


def test_number_of_probes_does_not_grow_with_the_cluster() -> None:
    world = World(2000)

    world.run(50 * ROUND_TICKS)

    small = [peer for peer, size in world.probes if size == SMALL_BYTES]
    assert len(small) <= 51 * PATHS_PER_ROUND
    assert len(set(small)) == 2000

    world.probes.clear()
    world.run(100 * ROUND_TICKS)
    assert len(world.probes) <= 101 * PATHS_PER_ROUND * 1.2


def test_peer_with_recent_traffic_is_found_first_in_a_large_cluster() -> None:
    world = World(2000)
    world.busy = {1999}
    world.run(2 * SECOND)

    world.links[1999].is_up = False

    assert world.count_ticks_until(is_withdrawn=True, peer=1999) <= SECOND


def test_traffic_spares_probes_for_the_quiet_peers() -> None:
    world = World(200)
    world.busy = set(range(200))
    world.run(10 * SECOND)

    world.links[123].is_up = False

    assert world.count_ticks_until(is_withdrawn=True, peer=123) <= SECOND


def test_all_paths_get_their_limits() -> None:
    world = World(PATHS_PER_ROUND)
    world.links = [Link(mtu=1350) for _ in world.links]

    world.run(40 * SECOND)

    assert world.list_limits() == [1350] * PATHS_PER_ROUND


def test_unused_partner_is_probed_slowly_and_reported() -> None:
    world = World(are_used=False)
    world.run(60 * SECOND)
    assert len(world.probes) < 70

    world.links[0].is_up = False
    world.run(4 * SECOND)

    assert [path.key for path in world.monitor.list_broken()] == [key(0)]


def test_lossy_path_is_reported_within_15_s_and_until_it_recovers() -> None:
    world = World()
    world.run(30 * SECOND)

    world.links[0].loss = 0.3
    world.run(15 * SECOND)
    assert [path.loss.is_high for path in world.monitor.list_broken()] == [True]
    world.links[0].loss = 0
    world.run(15 * SECOND)

    assert world.monitor.list_broken() == []


@pytest.mark.parametrize("link", [Link(loss=0.01), Link(ignores_pings=True)])
@pytest.mark.parametrize("is_busy", [False, True])
def test_slight_loss_late_answers_and_ignored_pings_are_no_loss(link: Link, is_busy: bool) -> None:
    world = World()
    world.links[0], world.busy = link, {0} if is_busy else set()

    for second in range(300):
        link.round_trip_ticks = 1 + second % 3
        world.run(SECOND)
        assert not any(path.loss.is_high for path in world.monitor.list_broken())


def test_failed_path_is_silent_before_it_is_reported_and_only_until_it_answers() -> None:
    world = World(peers=2)
    world.run(SECOND)

    world.links[0].is_up = False
    world.run(SECOND)
    silent = [path.key for path in world.monitor.list_silent()]
    assert (silent, world.monitor.list_broken()) == ([key(0)], [])

    world.links[0].is_up = True
    world.run(ROUND_TICKS + 1)
    assert (world.monitor.list_silent(), world.monitor.withdrawn) == ([], {key(0)})
