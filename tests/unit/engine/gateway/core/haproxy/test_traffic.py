"""Each task's requests, from the growth of HAProxy's counters."""

from engine.gateway.core.haproxy.traffic import TrafficMeter
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.api.types.networking.gateway import RequestCount

SERVER = "t1:10.0.0.2:80:h1"


def read(meter, table, key, **counters):
    data = " ".join(f"{name}={value % 2**32}" for name, value in counters.items())
    meter.add_tables({table: f"# table: {table}\n0x1: key={key} use=0 exp=0 {data}"})
    return [(row.count.requests, row.count.errors) for row in meter.take()]


def test_counters_may_wrap_around():
    meter, key = TrafficMeter(), f"{SERVER}/3-200/web"
    for total in (2**30, 2**31, 3 * 2**30, 2**32 - 2):
        read(meter, "traffic", key, gpc0=0, conn_cnt=total)

    assert read(meter, "traffic", key, gpc0=1, conn_cnt=2**32 + 3) == [(5, 1)]
    assert read(meter, "started", "web", gpc0=-1, conn_cnt=2, conn_cur=1) == [(2, 2)]


def test_request_that_is_logged_but_has_not_ended_does_not_count_a_drop_twice():
    meter = TrafficMeter()

    assert read(meter, "started", "web", gpc0=4, conn_cnt=5, conn_cur=0) == [(1, 1)]
    assert read(meter, "started", "web", gpc0=5, conn_cnt=6, conn_cur=1) == []
    assert read(meter, "started", "web", gpc0=5, conn_cnt=6, conn_cur=0) == []


def test_rows_of_an_older_releases_worker_are_ignored():
    assert read(TrafficMeter(), "answers", "2-200/web/p/stable", gpc0=0, conn_cnt=3) == []


def test_maintenance_page_is_no_error():
    meter = TrafficMeter()

    meter.add_unanswered("3 503//maintenance/web\n1 503///web/p/canary\n")

    count = RequestCount(4, 1, statuses=(0, 0, 0, 0, 0, 4))
    assert meter.take() == (TaskTraffic("web", "", count),)
