"""The routes behind `skep wireguard`. Those that write return at once, with the new state."""

from __future__ import annotations

from typing import Annotated, Final

from fastapi import APIRouter, Depends, Request

from manager.reporting.finding import join_escaped_names
from manager.routing.dependencies import Query, get_cluster_env
from manager.state.objects.node import Node
from manager.state.queries.wireguard import get_wireguard_phase
from manager.state.refs import get_cluster
from manager.tunnel.broadcast import call_nodes
from manager.wireguard import operations
from manager.wireguard.core.members import needs_interface
from manager.wireguard.core.settings import check_releases
from protos.skep.v1.tunnel_pb2 import RequestHead
from skep.api.access.principal import encode_principal
from skep.api.errors import Conflict
from skep.api.http.bodies import JsonResponse, cancel_on_disconnect
from skep.api.http.openapi import describe
from skep.api.http.principals import get_principal
from skep.api.labels.table.wireguard import WIREGUARD_PORT
from skep.api.types.networking.wireguard import WireGuardPhase
from skep.api.types.networking.wireguard_status import WireGuardStatus, WireGuardSupport
from skep.process.printable import sanitize_line

Env = Annotated[operations.WireGuardEnv, Depends(get_cluster_env)]

router = APIRouter()

_SUPPORT_TIMEOUT_S: Final = 5.0
_MAX_PROBLEMS: Final = 5
_PORT: Final = {"port": (int, "The UDP port on every node; by default that of the swarm's label.")}
_FORCE: Final = {
    "force": (bool, "Disable WireGuard even if some nodes cannot reach each other without it.")
}
_NODE: Final = {"node": (str, "Only the node with this name or id; may be repeated.")}


@router.get("/cluster/wireguard", openapi_extra=describe(WireGuardStatus))
async def get_wireguard(env: Env) -> JsonResponse:
    """Show the state of WireGuard between the nodes."""
    return JsonResponse(await operations.inspect(env))


@router.post("/cluster/wireguard/enable", openapi_extra=describe(WireGuardStatus, query=_PORT))
async def post_wireguard_enable(request: Request, env: Env, query: Query) -> JsonResponse:
    """Begin to encrypt the traffic between the nodes."""
    port = WIREGUARD_PORT.parse_text(query.text("port")) if "port" in query else None
    view = env.store.view()
    if get_wireguard_phase(view) is WireGuardPhase.OFF:
        check_releases(view.nodes.scan())
        await _check_support(request, [*filter(needs_interface, view.nodes.scan())])
    await operations.enable(env, port)
    return JsonResponse(await operations.inspect(env))


@router.post("/cluster/wireguard/disable", openapi_extra=describe(WireGuardStatus, query=_FORCE))
async def post_wireguard_disable(request: Request, env: Env, query: Query) -> JsonResponse:
    """Stop encrypting the traffic between the nodes."""
    view = env.store.view()
    if get_wireguard_phase(view).carries_traffic and not query.strict_boolean("force"):
        port, nodes = get_cluster(view.clusters).data_path_port, view.nodes.scan()
        answers = await _ask_nodes(request, [*filter(needs_interface, nodes)], port)
        blocked = [node for node, support in answers if support.IsDataPathBlocked]
        await operations.check_direct_paths(env, blocked)
    await operations.disable(env)
    return JsonResponse(await operations.inspect(env))


@router.post("/cluster/wireguard/rotate", openapi_extra=describe(WireGuardStatus, query=_NODE))
async def post_wireguard_rotate(env: Env, query: Query) -> JsonResponse:
    """Begin to replace the nodes' WireGuard keys."""
    await operations.rotate(env, query.texts("node"))
    return JsonResponse(await operations.inspect(env))


async def _check_support(request: Request, nodes: list[Node]) -> None:
    """Refuse if a node cannot run WireGuard. The switch itself waits for nodes that are silent."""
    names_by_problem: dict[str, list[str]] = {}
    for node, support in await _ask_nodes(request, nodes):
        if problem := sanitize_line(support.Problem):
            names_by_problem.setdefault(problem, []).append(node.display_name)
    problems = [f"on {join_escaped_names(n)}: {text}" for text, n in names_by_problem.items()]
    if problems:
        raise Conflict(f"WireGuard cannot run {'; '.join(sorted(problems)[:_MAX_PROBLEMS])}")


async def _ask_nodes(
    request: Request, nodes: list[Node], data_path_port: int = 0
) -> list[tuple[Node, WireGuardSupport]]:
    """Return the answers of the nodes that give one."""
    answers: list[tuple[Node, WireGuardSupport]] = []

    def record(node: Node, support: WireGuardSupport) -> None:
        answers.append((node, support))

    head = RequestHead(
        method="GET",
        path="/skep/wireguard",
        query=f"dataPathPort={data_path_port}".encode(),
        principal=encode_principal(get_principal(request.scope)),
    )
    open_stream = request.app.state.open_stream
    calls = call_nodes(open_stream, nodes, head, WireGuardSupport, record, _SUPPORT_TIMEOUT_S)
    await cancel_on_disconnect(request, calls)
    return answers
