"""Search the audit logs of standalone managers, which are reached without tunnels."""

from __future__ import annotations

import msgspec
import pytest

from manager.access.audit import AuditSearchEnv, search_cluster
from manager.raft.leadership import ApiRequest, ApiResponse
from manager.raft.proposals import Unreachable
from manager.state.objects.node import ManagerMember, Node
from skep.api.audit.core.query import AuditQuery
from skep.api.audit.core.record import format_time
from skep.api.errors import NotFound
from skep.api.types.auth.audit import AuditPage, AuditRecord
from skep.api.types.nodes import NO_ENGINE, EngineDescription, NodeDescription

QUERY = AuditQuery(limit=10, filters={"stack": frozenset({"shop"})})


def build_page(*records: tuple[int, str]) -> bytes:
    return msgspec.json.encode(
        AuditPage(
            Records=[
                AuditRecord(
                    ID="", Time=format_time(ns), Node="other", Operation="", Stack=stack, Result=""
                )
                for ns, stack in records
            ]
        )
    )


class Managers:
    """Managers with fixed responses, by address. `a` is the local one."""

    def __init__(self, **responses: bytes | None) -> None:
        self._responses = responses

    async def connect(self, address: str) -> None:
        if self._responses[address] is None:
            raise Unreachable(address)

    async def forward(self, address: str, request: ApiRequest) -> ApiResponse:
        return ApiResponse(200, (), self._responses[address])

    def create_env(self) -> AuditSearchEnv:
        engine = EngineDescription(Plugins=[NO_ENGINE])
        nodes = [
            Node(
                id=name,
                description=NodeDescription(Hostname=name, Engine=engine),
                manager=ManagerMember(raft_id=1, address=name),
            )
            for name in self._responses
        ]
        return AuditSearchEnv(
            node_id="a",
            nodes=nodes,
            call_locally=lambda request: self.forward("a", request),
            managers=self,
            open_stream=pytest.fail,
        )


async def test_records_are_merged_filtered_again_and_attributed_to_their_node() -> None:
    managers = Managers(
        a=build_page((3, "shop"), (1, "shop")), b=build_page((4, "blog"), (2, "shop"))
    )

    page = await search_cluster(managers.create_env(), QUERY, ())

    assert ([record.Node for record in page.Records], page.Warnings) == (["a", "b", "a"], [])


async def test_managers_without_a_valid_response_are_named() -> None:
    managers = Managers(a=build_page((1, "shop")), b=None, c=b"[")

    page = await search_cluster(managers.create_env(), QUERY, ())

    text = "the records of its manager could not be searched"
    assert len(page.Records) == 1
    assert page.Warnings == [
        f"b: {text}: it cannot be reached, or runs an older version",
        f"c: {text}: its response is malformed",
    ]


async def test_unknown_node_is_refused() -> None:
    with pytest.raises(NotFound, match="node z not found"):
        await search_cluster(Managers(a=b"").create_env(), QUERY, ["a", "z"])
