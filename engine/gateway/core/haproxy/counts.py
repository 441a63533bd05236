"""Parse the request counts of rollouts and autoscaled services from HAProxy's stick tables.

table     key                         data
requests  SERVICE/PERIOD/SIDE         conn_cnt: started; conn_cur: in flight; gpc0: logged (below);
                                      gpc1: answered with 5xx by HAProxy itself
answers   SERVER/KIND/SERVICE/        conn_cnt: answered by a task; gpc0: error responses;
          PERIOD/SIDE                 gpc1: logged
streams   SERVER                      conn_cur: open WebSockets and event streams

PERIOD identifies a counting period, which starts whenever the canary weight changes. It is
`NO_PERIOD` for an autoscaled service outside a rollout. SIDE is `stable`, `canary`, or `chosen` for
canary requests that matched a header, cookie or preview host. It ends with `FOLLOWS` for requests
that followed an earlier one to its side. KIND is `BUCKET-STATUS`: the index of a latency histogram
bucket and the HTTP status code. `streams` omits requests that were routed by canary weight, since
these requests already use all of HAProxy's sticky counters.

A request counts as logged when HAProxy formats its log line, which increments the counters above.
If a task drops a request on a keep-alive connection, HAProxy closes the connection without running
any rule or logging. A request that ended but was not logged therefore counts as dropped.
A request that was logged without a response counts as abandoned by its client.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Container, Iterator
from http import HTTPStatus
from typing import Final, NamedTuple

from msgspec.structs import replace

from skep.api.types.networking.gateway import (
    RequestCount,
    ServiceRequests,
    Side,
    SideRequestCount,
    StatusClass,
)

TABLES: Final = ("requests", "answers")
SHOW_TABLES: Final = tuple(f"show table {table}" for table in TABLES)
NO_PERIOD: Final = "steady"
FOLLOWS: Final = "+"
SHOW_STREAMS: Final = "show table streams"
_ROW = re.compile(r" key=(\S+) (.*)")
_STREAMS_ROW = re.compile(r" key=(\S+) .*conn_cur=(\d+)")
_STATUS_CLASSES: Final[dict[int, StatusClass]] = {
    HTTPStatus.NOT_MODIFIED: StatusClass.SUCCESS,
    HTTPStatus.UNAUTHORIZED: StatusClass.DENIED,
    HTTPStatus.FORBIDDEN: StatusClass.DENIED,
    HTTPStatus.NOT_FOUND: StatusClass.NOT_FOUND,
}


class TableRow(NamedTuple):
    """The name of a stick table, and a key in it."""

    table: str
    key: str


def parse_counts(
    requests_table: str, responses_table: str, services: Container[str]
) -> tuple[SideRequestCount, ...]:
    """Parse the request counts of the given services from the responses to `SHOW_TABLES`."""
    counts: defaultdict[tuple[str, ...], RequestCount] = defaultdict(RequestCount)
    for key, counters in _parse_rows(requests_table, services):
        dropped = max(counters["conn_cnt"] - counters["conn_cur"] - counters["gpc0"], 0)
        unanswered = dropped + counters["gpc1"]
        counts[key] += RequestCount(unanswered, unanswered, (), counters["gpc0"] - counters["gpc1"])
    for key, counters in _parse_rows(responses_table, services):
        bucket, _, status = key[-4].partition("-")  # workers of older releases omit the status
        responses = counters["conn_cnt"]
        latencies = (0,) * int(bucket) + (responses,)
        statuses = (0,) * classify_status(int(status)) + (responses,) if status else ()
        counts[key[-3:]] += RequestCount(
            responses, counters["gpc0"], latencies, -counters["gpc1"], statuses
        )
    totals: defaultdict[tuple[str, ...], RequestCount] = defaultdict(RequestCount)
    for key, count in counts.items():
        counts[key] = replace(count, abandoned=max(count.abandoned, 0))
        totals[*key[:2], key[2].removesuffix(FOLLOWS)] += counts[key]
    return tuple(
        SideRequestCount(
            service_id=service_id,
            period=period,
            side=Side.STABLE if side == "stable" else Side.CANARY,
            is_chosen=side == "chosen",
            count=count,
            followers=counts[service_id, period, side + FOLLOWS],
        )
        for (service_id, period, side), count in sorted(totals.items())
        if period != NO_PERIOD and (count.requests or count.abandoned)
    )


def classify_status(status: int) -> StatusClass:
    """Return the class of an HTTP status code."""
    if status in _STATUS_CLASSES:
        return _STATUS_CLASSES[status]
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return StatusClass.SERVER_ERROR
    if status >= HTTPStatus.BAD_REQUEST:
        return StatusClass.CLIENT_ERROR
    return StatusClass.REDIRECT if status >= HTTPStatus.MULTIPLE_CHOICES else StatusClass.SUCCESS


def parse_streams(streams_table: str) -> dict[str, int]:
    """Return the number of open streams by server, from the response to `SHOW_STREAMS`."""
    return {server: int(count) for server, count in _STREAMS_ROW.findall(streams_table)}


def parse_totals(requests_table: str, services: Collection[str]) -> tuple[ServiceRequests, ...]:
    """Return each service's started and in-flight request counts, summed over all periods."""
    started, active = dict.fromkeys(services, 0), dict.fromkeys(services, 0)
    for (service_id, _, _), counters in _parse_rows(requests_table, services):
        started[service_id] += counters["conn_cnt"]
        active[service_id] += counters["conn_cur"]
    return tuple(ServiceRequests(id_, started[id_], active[id_]) for id_ in sorted(services))


def list_finished_rows(
    requests_table: str,
    responses_table: str,
    services: Container[str],
    autoscaled: Container[str] = (),
) -> list[TableRow]:
    """Return the rows that are no longer needed, and that no request in progress can change.

    Rollout counts are kept for `services`, and `NO_PERIOD` counts for the `autoscaled` services.
    """
    active = {key for key, data in _ROW.findall(requests_table) if " conn_cur=0" not in data}
    return [
        TableRow(table, key)
        for table, response in zip(TABLES, (requests_table, responses_table), strict=True)
        for key, _ in _ROW.findall(response)
        if key.split("/")[-3] not in (autoscaled if f"/{NO_PERIOD}/" in key else services)
        and "/".join(key.split("/")[-3:]) not in active
    ]


def _parse_rows(
    response: str, services: Container[str]
) -> Iterator[tuple[tuple[str, ...], dict[str, int]]]:
    for key, data in _ROW.findall(response):
        if (parts := tuple(key.split("/")))[-3] in services:
            yield parts, {name: int(value) for name, value in re.findall(r"(\w+)=(\d+)", data)}
