"""Choose the node that lists, prunes or checks a repository."""

from __future__ import annotations

from manager.data.repositories.core.access import Repository
from manager.orchestrator.claims.core.consumers import State
from manager.scheduler.core.scopes import may_run_on
from manager.state.objects.node import Node
from manager.state.queries.node_release import has_engine_0_4, has_engine_0_5
from manager.state.queries.node_status import is_schedulable
from manager.state.queries.scopes import find_stack_scope
from skep.api.errors import Unavailable
from skep.api.types.nodes import NodeRole, NodeState


def choose_repository_node(state: State, repository: Repository) -> Node:
    """Return a node for steps that involve no volume. Errors: Unavailable.

    The node gets the credentials, so it is one of their scope's nodes, or one that has had them.
    """
    state = state.unfiltered
    scope = find_stack_scope(state, repository.owner)
    known_id = repository.record.node_id if repository.record else ""
    nodes = [
        node
        for node in state.nodes
        if node.status.State == NodeState.READY
        and has_engine_0_4(node)
        and (scope is None or node.id == known_id or may_run_on(scope, node))
    ]
    if not nodes:
        where = "" if scope is None else f" of the scope {scope.Name}"
        raise Unavailable(
            f"no node{where} can open the repository {repository.secret}: it needs a node that is "
            "ready, and runs release 0.4.0 or newer"
        )
    return min(
        nodes,
        key=lambda node: (
            repository.is_folder and node.id != known_id,  # no other node may have the folder
            not has_engine_0_5(node),
            node.id != known_id,
            node.role != NodeRole.MANAGER,
            not is_schedulable(node),
        ),
    )
