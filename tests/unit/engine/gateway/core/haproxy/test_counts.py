"""Counts from the rows of HAProxy's tables."""

from __future__ import annotations

from engine.gateway.core.haproxy.counts import list_finished_rows, parse_counts
from skep.api.types.networking.gateway import RequestCount, Side, SideRequestCount

REQUESTS = """# table: requests, type: string, size:102400, used:2
0x1: key=web/p/chosen use=2 exp=0 shard=0 gpc0=17 conn_cnt=23 conn_cur=2 gpc1=1
0x2: key=gone/p/stable use=0 exp=0 gpc0=1 conn_cnt=1 conn_cur=0 gpc1=1
"""
ANSWERS = """# table: answers, type: string, size:1048576, used:2
0x3: key=0/web/p/chosen use=0 exp=0 gpc0=0 conn_cnt=10 gpc1=10
0x4: key=2/web/p/chosen use=0 exp=0 gpc0=2 conn_cnt=3 gpc1=3
0x5: key=2/gone/p/stable use=0 exp=0 gpc0=2 conn_cnt=3 gpc1=3
"""


def test_errors_include_5xx_from_tasks_and_haproxy_and_dropped_requests() -> None:
    count = RequestCount(requests=13 + 1 + 4, errors=2 + 1 + 4, latencies=(10, 0, 3), abandoned=3)

    assert parse_counts(REQUESTS, ANSWERS, {"web"}) == (
        SideRequestCount(
            service_id="web",
            period="p",
            side=Side.CANARY,
            is_chosen=True,
            count=count,
            followers=RequestCount(),
        ),
    )


def test_followers_are_a_part_of_their_sides_count() -> None:
    answers = """
0x1: key=t:a:1:h1/0-200/web/p/stable use=0 exp=0 gpc0=0 conn_cnt=2 gpc1=2
0x2: key=t:a:1:h1/0-200/web/p/stable+ use=0 exp=0 gpc0=1 conn_cnt=5 gpc1=5
"""

    (row,) = parse_counts("", answers, {"web"})

    assert (row.side, row.count.requests, row.count.errors) == (Side.STABLE, 7, 1)
    assert row.followers == RequestCount(5, 1, (5,), 0, (5,))


def test_only_rows_of_services_without_a_split_are_cleared() -> None:
    assert list_finished_rows(REQUESTS, ANSWERS, {"web"}) == [
        ("requests", "gone/p/stable"),
        ("answers", "2/gone/p/stable"),
    ]


def test_rows_of_a_finished_rollout_stay_while_requests_are_in_progress() -> None:
    assert list_finished_rows(REQUESTS, ANSWERS, {"gone"}) == []
