"""A manager that lost its state removes its former node."""

import msgspec

from manager.raft.leadership import ApiResponse
from manager.standalone.run import StaleNodeRemover
from skep.api.types.nodes import ManagerStatus, Node, Reachability
from tests.fakes.clock import FakeClock

ADDRESS = "manager-0:2377"


async def step(**managers):
    """Take one step among managers at one address; return whether more follow, and its writes."""
    nodes = [
        Node(ID=name, ManagerStatus=ManagerStatus(Addr=ADDRESS, Reachability=reachability))
        for name, reachability in managers.items()
    ]
    writes = []

    async def call_api(request):
        if request.method != "GET":
            writes.append(request.path)
        return ApiResponse(200, (), msgspec.json.encode(nodes))

    return await StaleNodeRemover("new", ADDRESS, "manager-0", call_api, FakeClock()).step(), writes


async def test_predecessor_that_still_counts_as_reachable_is_waited_for():
    assert await step(new=Reachability.REACHABLE, old=Reachability.REACHABLE) == (True, [])


async def test_unreachable_predecessor_is_demoted():
    result = await step(new=Reachability.REACHABLE, old=Reachability.UNREACHABLE)

    assert result == (True, ["/nodes/old/update"])


async def test_nothing_is_left_to_do_without_a_predecessor():
    assert await step(new=Reachability.REACHABLE) == (False, [])
