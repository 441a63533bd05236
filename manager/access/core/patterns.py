"""Check the patterns by which scopes own stacks: their form, their overlaps, and what they take."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from manager.reporting.finding import join_names
from manager.state.core.query import View
from manager.state.core.tables import STACK_REVISIONS, TABLES
from manager.state.core.transaction import Transaction
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.scopes import find_stack_scope
from manager.upgrades.core.features import STACK_PATTERNS, FeatureUnavailable
from skep.api.access.scopes import ScopeIndex
from skep.api.errors import Conflict, InvalidArgument
from skep.api.stack_patterns import (
    SCOPE_PATTERN_END,
    check_stack_pattern,
    is_stack_pattern,
    list_covering_entries,
)
from skep.api.types.auth.access import AccessPolicy, AccessScope
from skep.api.types.nodes import has_engine

_MAX_PATTERN_LENGTH: Final = 50  # leaves room for the name of the scope's first stack


def validate_patterns(scopes: Sequence[AccessScope]) -> None:
    """Reject a malformed pattern, and any overlap between scopes. Errors: InvalidArgument."""
    owners: dict[str, str] = {}
    for scope in scopes:
        for pattern in filter(is_stack_pattern, scope.stacks):
            _check_form(pattern)
            if pattern in owners:
                raise InvalidArgument(f"the stack pattern {pattern} appears twice")
            owners[pattern] = scope.Name
    for scope in scopes if owners else ():
        for entry in scope.stacks:
            for pattern in list_covering_entries(entry.lower()):
                if owners.get(pattern, scope.Name) != scope.Name:
                    raise InvalidArgument(
                        f"the pattern {pattern} of the scope {owners[pattern]} also matches "
                        f"{entry} of the scope {scope.Name}: a stack is in at most one scope, so "
                        "choose a narrower pattern"
                    )


def _check_form(pattern: str) -> None:
    check_stack_pattern(pattern)
    if (
        not pattern.endswith(SCOPE_PATTERN_END)
        or pattern != pattern.lower()
        or len(pattern) > _MAX_PATTERN_LENGTH
    ):
        raise InvalidArgument(
            f"invalid stack pattern {pattern!r}: a scope's pattern is in lower case, ends with "
            f"{SCOPE_PATTERN_END}, and has at most {_MAX_PATTERN_LENGTH} characters"
        )


def admit_patterns(tx: Transaction, policy: AccessPolicy) -> None:
    """Refuse a policy whose pattern gives a scope a stack that exists, or that has left data.

    Errors:  Conflict, FeatureUnavailable.
    """
    has_patterns = any(scope.has_patterns for scope in policy.Scopes)
    has_limits = any(scope.Quota and scope.Quota.Stacks is not None for scope in policy.Scopes)
    if (has_patterns or has_limits) and tx.schema < STACK_PATTERNS.schema:
        raise FeatureUnavailable(STACK_PATTERNS)
    if not has_patterns:
        return
    scopes, taken = ScopeIndex(policy.Scopes), dict[str, list[str]]()
    for stack in _list_owners(tx):
        old, new = find_stack_scope(tx, stack), scopes.by_stack.get(stack)
        if new and stack not in new.stacks and (old is None or old.Name != new.Name):
            taken.setdefault(new.Name, []).append(stack)
    for name, stacks in sorted(taken.items()):
        raise Conflict(
            f"a pattern would give the scope {name} existing stacks or their data: "
            f"{join_names(stacks)}. To hand them over, also list them by name in its 'stacks'; "
            "otherwise choose a narrower pattern"
        )


def _list_owners(tx: Transaction) -> set[str]:
    """Return the stacks that own any object, including the volumes and backups of removed ones."""
    tables = (table for table in TABLES.values() if "owner" in table.indexes)
    owners = {owner for table in tables for owner in tx.list_keys(table, "owner")}
    return owners.union(tx.list_keys(STACK_REVISIONS, "stack"))


def iter_older_node_warnings(view: View, policy: AccessPolicy) -> Iterator[str]:
    """Name the nodes that the scopes with patterns cannot use."""
    names = [
        node.display_name
        for node in view.nodes.scan()
        if node.description.Hostname and has_engine(node.description) and not has_engine_0_5(node)
    ]
    for scope in policy.Scopes:
        if names and scope.has_patterns:
            yield (
                f"the scope {scope.Name} cannot start anything on {join_names(names)}: a release "
                "before 0.5.0 cannot enforce its patterns"
            )
