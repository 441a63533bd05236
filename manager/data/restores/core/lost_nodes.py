"""Find the nodes that a recovery is about, and refuse a node that may still run its tasks."""

from __future__ import annotations

from collections.abc import Container

from msgspec import Struct, field

from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.node import Node
from manager.state.queries.node_status import has_session, is_down_but_serving, is_paused, is_up
from skep.api.errors import Conflict, NotFound
from skep.api.types.data.restores import RecoveryRequest
from skep.process.printable import sanitize_line


class LostNodes(Struct, frozen=True, kw_only=True):
    """The nodes to recover, as names by id.

    undecided:  the names of the nodes that have no session, but may not be gone.
    problems:   why a node that is down is left out.
    """

    names: dict[str, str] = field(default_factory=dict)
    undecided: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)


def is_gone(node: Node | None) -> bool:
    """Return whether a node was removed, or is down and cannot be reached by any other."""
    return not is_up(node) and not is_down_but_serving(node)


def select_nodes(state: State, request: RecoveryRequest) -> list[Node]:
    """Return the nodes that a request names; for all, those with data. Errors: Conflict."""
    if request.All:
        home_ids = {claim.node_id for claim in state.claims}
        nodes = [n for n in state.nodes if n.id in home_ids or state.node_volumes.count(node=n.id)]
        return sorted(nodes, key=lambda node: node.display_name)
    ref = request.Node
    nodes = [*(state.nodes.by(name=ref) or state.nodes.lookup(ref))]
    if len({node.display_name for node in nodes}) > 1:
        raise Conflict(f"the ids of several nodes begin with {ref}: use a name, or the whole id")
    return nodes


def find_lost_nodes(
    state: State, request: RecoveryRequest, silent_ids: Container[str]
) -> LostNodes:
    """Return the nodes that a request means. Errors: NotFound; Conflict for a node that runs.

    silent_ids:  the nodes that count as serving, though their hosts do not answer. After a power
                 cut, that lasts until their peers have reported their broken tunnels.
    """
    nodes, removed = select_nodes(state, request), _list_removed_nodes(state)
    if undecided := [n.display_name for n in nodes if _is_undecided(n) or n.id in silent_ids]:
        return LostNodes(undecided=undecided)
    if request.All:
        return _find_all(state, nodes, removed, is_forced=request.Force)
    ref = request.Node
    names = {id_: name for id_, name in removed.items() if ref in (id_, name)}
    # A new machine may have the name of the lost one, which is then the one that is meant.
    names |= {node.id: node.display_name for node in nodes if is_gone(node)}
    serving = [node for node in nodes if is_down_but_serving(node)]
    if serving and not request.Force:
        raise Conflict(_explain_serving(serving[0]))
    names |= {node.id: node.display_name for node in serving}
    if names:
        return LostNodes(names=names)
    if not nodes:
        raise NotFound(
            f"node {sanitize_line(ref[:64])} not found, and no volume has its home on such a node"
        )
    if not request.Force or len(nodes) > 1:
        raise Conflict(
            f"{nodes[0].display_name} is up, and its data is newer than its backups: use `skep "
            "volume move`, or add --force to give up that data. If the node has only just failed, "
            "try again in some seconds"
        )
    return LostNodes(names={nodes[0].id: nodes[0].display_name})


def _find_all(
    state: State, nodes: list[Node], removed: dict[str, str], *, is_forced: bool
) -> LostNodes:
    home_ids = {claim.node_id for claim in state.claims}
    down = [node for node in nodes if not is_up(node)]
    refused = [node for node in down if node.is_serving and not is_forced]
    return LostNodes(
        names=removed | {node.id: node.display_name for node in down if node not in refused},
        problems=[_explain_serving(node) for node in refused if node.id in home_ids],
    )


def _list_removed_nodes(state: State) -> dict[str, str]:
    """Return the names of the removed nodes that are still a home, or were recovered recently."""
    names = {claim.node_id: claim.hostname for claim in state.claims}
    names |= {
        operation.source_node_id: operation.restore.recovered_node
        for operation in state.volume_operations
        if operation.restore and operation.restore.recovered_node
    }
    return {id_: name for id_, name in names.items() if id_ and id_ not in state.nodes}


def _is_undecided(node: Node) -> bool:
    return is_up(node) and not has_session(node) and not is_paused(node)


def _explain_serving(node: Node) -> str:
    return (
        f"{node.display_name} is down, but its containers still serve, with data that is newer "
        "than its backups: start its daemon, or switch the machine off; --force gives up that data"
    )
