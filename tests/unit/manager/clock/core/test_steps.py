"""The stored times after a step of the cluster time."""

import re
from typing import get_args

import pytest
from msgspec import Struct, structs

from manager.clock.core.steps import plan_rewind, postpone_deadlines
from manager.clock.core.stored_times import STORED_TIMES
from manager.state.core.apply import apply
from manager.state.core.codec import FieldReader
from manager.state.core.command import decode_command
from manager.state.core.entry import EntryBuilder, EntryLimits
from manager.state.core.query import View
from manager.state.core.state import empty_state
from manager.state.core.tables import TABLES
from manager.state.objects.access import StoredCredential
from manager.state.objects.node import Node, NodeDrain
from manager.state.objects.rollout import Rollout
from manager.state.objects.task import Task
from skep.api.types.auth.access import Credential, CredentialKind

S = 10**9
NOW = 1_700_000_000 * S
FUTURE = NOW + 80 * 86_400 * S


def commit(state, now_ns, *changes):
    """Return the state after an entry, which must be the same on the leader and on a follower."""
    builder = EntryBuilder(state, now_ns, EntryLimits(), FieldReader())
    for change in changes:
        builder.run(change)
    data, index = builder.encode(), state.version + 1
    applied = apply(state, decode_command(data), index, FieldReader())
    assert builder.adopt(state, index, data).events == applied.events
    return applied.state


def create_state(schema=5):
    return commit(empty_state(), NOW - S, lambda tx: tx.raise_schema(schema))


def rewind(state):
    return View(commit(state, NOW, *plan_rewind(View(state), NOW)))


def test_inventory_lists_every_stored_time():
    fields, pending, seen = set(), [table.type for table in TABLES.values()], set()
    while pending:
        pending += get_args(type_ := pending.pop())
        if isinstance(type_, type) and issubclass(type_, Struct) and type_ not in seen:
            seen.add(type_)
            fields |= {(type_, field.name) for field in structs.fields(type_)}
            pending += [field.type for field in structs.fields(type_)]
    pattern = "(_ns|_s|_at|At|Time|Timestamp|Created|Expires|Since)$"
    listed = {(type_, name) for type_, names in STORED_TIMES.items() for name in names}

    assert {field for field in fields if re.search(pattern, field[1])} - listed == set()
    assert listed - fields == set()


def test_rewind_keeps_the_order_of_events_and_the_length_of_delays():
    state = commit(create_state(), NOW - S, lambda tx: tx.tasks.create(Task(id="c")))
    state = commit(state, FUTURE, lambda tx: tx.tasks.create(Task(id="b")))
    delayed = Task(id="a", start_ns=FUTURE + 6 * S)
    state = commit(state, FUTURE + S, lambda tx: tx.tasks.create(delayed))

    a, b, c = map(rewind(state).tasks.get, "abc")

    assert NOW - S == c.meta.created_ns < b.meta.created_ns < a.meta.created_ns < NOW
    assert a.start_ns == NOW + 5 * S


@pytest.mark.parametrize("schema", [4, 5])
def test_rewind_gives_a_token_its_intended_lifetime_once(schema):
    token = Credential(
        ID="t",
        Kind=CredentialKind.CERTIFICATE,
        UserID="u",
        Created=FUTURE // S,
        Expires=FUTURE // S + 60,
    )
    stored = StoredCredential(id="t", credential=token)

    view = rewind(commit(create_state(schema), FUTURE, lambda tx: tx.credentials.create(stored)))

    assert view.credentials.get("t").credential.Expires == NOW // S + 60
    assert plan_rewind(view, NOW) == []


def test_step_forwards_does_not_count_against_rollouts_and_drains():
    state = commit(
        create_state(),
        NOW,
        lambda tx: tx.rollouts.create(Rollout(id="r", since_ns=NOW - S)),
        lambda tx: tx.nodes.create(Node(id="n", drain=NodeDrain(deadline_ns=NOW + S))),
    )

    view = View(commit(state, FUTURE, lambda tx: postpone_deadlines(tx, FUTURE - NOW)))

    assert view.rollouts.get("r").since_ns == FUTURE - S
    assert view.nodes.get("n").drain.deadline_ns == FUTURE + S
