"""Join tokens that expire."""

from itertools import count

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.ca.core.tokens import (
    find_next_change_ns,
    list_join_tokens,
    renew_tokens,
    verify_join_token,
)
from manager.state.objects.cluster import RootCA
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.check import check_labels
from skep.api.labels.row import LabelScope
from skep.api.swarm_errors import InvalidJoinToken
from skep.api.types.nodes import NodeRole

ROOT = RootCA(worker_token="worker", manager_token="manager")
NUMBERS = count()


def renew(root, now_ns, ttl_ns=100):
    return renew_tokens(root, ttl_ns, now_ns, lambda: f"token-{next(NUMBERS)}")


def test_replaced_token_is_valid_until_its_end_even_if_the_loop_is_late():
    root = renew(renew(ROOT, 0), 50)

    assert root.worker_token != ROOT.worker_token
    assert verify_join_token("worker", root, 99) is NodeRole.WORKER
    with pytest.raises(InvalidJoinToken):
        verify_join_token("worker", root, 100)


@given(st.integers(0, 1000))
def test_printed_token_is_valid_for_half_the_lifetime(printed_ns):
    def run_until(root, time_ns):
        while (due_ns := find_next_change_ns(root, 100)) <= time_ns:
            root = renew(root, due_ns)
        return root

    root = run_until(renew(ROOT, 0), printed_ns)
    token, later = root.manager_token, run_until(root, printed_ns + 50)

    assert verify_join_token(token, later, printed_ns + 50) is NodeRole.MANAGER
    assert token not in list_join_tokens(run_until(root, printed_ns + 100))


def test_tokens_that_expired_while_no_manager_ran_are_replaced():
    root = renew(renew(ROOT, 0), 1000)

    assert list(list_join_tokens(root)) == [root.worker_token, root.manager_token]
    assert not {"worker", "manager"} & set(list_join_tokens(root))


def test_shorter_lifetime_applies_to_existing_tokens():
    root = renew(renew(ROOT, 0, ttl_ns=10**6), 10)

    assert {entry.expires_ns for entry in root.expiring_tokens} == {110}


def test_removing_the_label_keeps_only_the_current_tokens():
    root = renew(renew(renew(ROOT, 0), 50), 60, ttl_ns=None)

    assert list(list_join_tokens(root)) == [root.worker_token, root.manager_token]
    assert verify_join_token(root.worker_token, root, 10**18) is NodeRole.WORKER


@pytest.mark.parametrize("text", ["59s", "soon", "-1h", "99999d"])
def test_invalid_lifetime_is_refused(text):
    with pytest.raises(InvalidSpec, match="such as 24h"):
        check_labels({"skep.join-token.ttl": text}, LabelScope.SWARM)
