"""The commands that lead from one state to another."""

from __future__ import annotations

from engine.gateway.core.haproxy.entries import MAPS, ROUTES, EntryKey
from engine.gateway.core.haproxy.slots import RouteSlot
from engine.gateway.core.haproxy.state import ChangeScope, DesiredState, LoadedState, parse_state
from engine.gateway.core.route import ProxyRoute
from skep.api.types.networking.gateway import HostRule, HttpRoute, Split, TaskProtocol


class StateHarness:
    """Slots, and a worker that accepts every command."""

    def __init__(self) -> None:
        self.desired, self.loaded = DesiredState(), LoadedState()
        self._slots: dict[int, RouteSlot] = {}

    def put(self, number: int, *tasks: str, now_s: float = 0, **http: object) -> list[str]:
        route = ProxyRoute(
            service_id=f"s{number}",
            http=HttpRoute(port=80, protocol=TaskProtocol.HTTP1, **http),
            tasks=dict.fromkeys(tasks, "10.0.0.1"),
        )
        slot, scope = RouteSlot(number=number, serial=number + 1, route=route), ChangeScope()
        self.desired.replace(self._slots.get(number, RouteSlot(number=number)), slot, scope)
        self._slots[number] = slot
        return self.loaded.reconcile(self.desired, scope, now_s)


def verbs(commands: list[str]) -> list[str]:
    return [" ".join(command.split()[:2]) for command in commands]


def canary(share: int) -> Split:
    return Split(period=f"p{share}", share=share, canaries=("new",))


def test_change_of_share_is_one_command_among_a_thousand_routes() -> None:
    harness = StateHarness()
    for number in range(1000):
        harness.put(number, "old", "new", split=canary(5))

    assert verbs(harness.put(7, "old", "new", split=canary(50))) == ["set map"]
    assert harness.put(7, "old", "new", split=canary(50)) == []
    assert (
        harness.loaded.reconcile(harness.desired, harness.desired.full_scope(harness.loaded), 0)
        == []
    )


def test_promotion_leaves_no_backend_empty_while_a_plan_leads_to_it() -> None:
    harness = StateHarness()
    harness.put(0, "old", "new", split=canary(100))

    commands = [line.split(":")[0] for line in harness.put(0, "new") if "health" not in line]

    assert commands == [
        "add server 0.stable/new",
        "enable server 0.stable/new",
        "disable server 0.stable/old",
        "set map routes.map 1 nobody|0|0|0|~0.stable~~s0~0.stable~~~~|||steady",
    ]


def test_emptied_backend_follows_the_services_tasks_until_a_much_later_change() -> None:
    harness = StateHarness()
    harness.put(0, "old", "new", split=canary(100))
    harness.put(0, "new")

    harness.put(0, "next", now_s=100)
    assert harness.loaded.enabled["0.canary"] == harness.loaded.enabled["0.stable"]

    commands = [line.split(":")[0] for line in harness.put(0, "next", now_s=200)]
    assert commands == ["del server requests/none", "disable server 0.canary/next"]


def test_canary_without_a_share_is_no_substitute() -> None:
    harness = StateHarness()
    harness.put(0, "old", "new", split=canary(0))

    harness.put(0, "new", split=canary(0))

    assert harness.loaded.enabled["0.stable"] == set()


def test_task_that_returns_is_enabled_but_not_added_again() -> None:
    harness = StateHarness()
    harness.put(0, "a")
    harness.put(0, "b")

    assert "add server" not in verbs(harness.put(0, "a"))


def test_shared_entry_stays_until_its_last_route_drops_it() -> None:
    harness, key = StateHarness(), EntryKey(ROUTES, "acme/shop.test")
    for number in (0, 1):
        harness.put(
            number, hosts=(HostRule(name="shop.test", path=f"/{number}"),), acme_thumbprint="x"
        )

    harness.put(0)
    assert harness.loaded.entries[key] == "x"
    harness.put(1)
    assert key not in harness.loaded.entries


def test_state_is_parsed_from_worker_responses() -> None:
    servers = (
        "1\n# be_id be_name srv_id srv_name srv_addr srv_op_state srv_admin_state\n"
        "3 successor 1 http1 - 2 0\n5 0.stable 1 a 10.0.0.1 0 0\n5 0.stable 2 b 10.0.0.2 0 1\n"
    )

    other_maps = [""] * (len(MAPS) - 1)

    state = parse_state(["0x1 1 plan\n0x2 twice x\n0x3 twice y", *other_maps, servers], 9)

    assert state == LoadedState(
        entries={EntryKey(ROUTES, "1"): "plan", EntryKey(ROUTES, "twice"): ""},
        enabled={"0.stable": {"a"}},
        disabled={("0.stable", "b"): 9},
    )
