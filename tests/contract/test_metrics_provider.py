"""The metrics provider's Prometheus queries and webhook calls, against HTTP servers."""

from __future__ import annotations

import base64

import pytest

from manager.outbound.http_metrics_provider import HttpMetricsProvider
from skep.api.errors import InvalidArgument, SkepError, Unavailable
from tests.contract.prometheus_api import server, vector


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        (vector("0.5"), 0.5),
        (vector(), None),
        (vector("NaN"), None),
        ({"data": {"resultType": "scalar", "result": [1, "3"]}}, 3.0),
    ],
)
async def test_query_returns_number_or_none(response: object, expected: float | None) -> None:
    async with server(200, response) as (address, requests):
        assert await HttpMetricsProvider().query(f"{address}/", "sum(a)") == expected

    assert requests[0].startswith(b"GET /api/v1/query?query=sum%28a%29 ")


async def test_several_series_are_rejected_with_advice() -> None:
    async with server(200, vector("1", "2")) as (address, _):
        with pytest.raises(InvalidArgument, match=r"wrap it in sum\(\)"):
            await HttpMetricsProvider().query(address, "a")


async def test_non_prometheus_server_is_unavailable() -> None:
    async with server(200, []) as (address, _):
        with pytest.raises(Unavailable, match="is not a Prometheus server"):
            await HttpMetricsProvider().query(address, "a")
    with pytest.raises(Unavailable):
        await HttpMetricsProvider().query(address, "a")


@pytest.mark.parametrize(
    ("status", "refusal"), [(202, ""), (200, ""), (403, "status 403"), (500, "status 500")]
)
async def test_a_webhook_approves_by_its_status(status: int, refusal: str) -> None:
    async with server(status, {}) as (address, _):
        assert await HttpMetricsProvider().call_webhook(address, {"Share": 10}) == refusal


@pytest.mark.parametrize("status", [408, 429, 502, 503, 504])
async def test_overloaded_webhook_gives_no_verdict(status: int) -> None:
    async with server(status, {}) as (address, _):
        with pytest.raises(Unavailable, match=f"status {status}"):
            await HttpMetricsProvider().call_webhook(address, {})


async def test_webhook_gets_its_address_as_written_and_its_credentials() -> None:
    async with server(200, {}) as (address, requests):
        webhook = address.replace("//", "//ci:p%40ss@") + "/a%2Fb?sig=c%2Fd%3A"
        await HttpMetricsProvider().call_webhook(webhook, {})

    assert requests[0].startswith(b"POST /a%2Fb?sig=c%2Fd%3A ")
    assert b"Authorization: Basic " + base64.b64encode(b"ci:p@ss") in requests[0]


@pytest.mark.parametrize(
    "form",
    [
        "http://ci:SECRET@{}/SECRET?key=SECRET",
        "http://{}/SECRET@SECRET",
        "http://ci:SECRET/SECRET@{}",
        "http://ci:SECRET@{}x[/SECRET",
    ],
)
async def test_errors_contain_neither_password_nor_path(form: str) -> None:
    async def collect_errors(url: str) -> list[str]:
        with pytest.raises(SkepError) as query:
            await HttpMetricsProvider().query(url, "a")
        with pytest.raises(SkepError) as webhook:
            await HttpMetricsProvider().call_webhook(url, {})
        return [query.value.message, webhook.value.message]

    async with server(503, []) as (address, _):
        url = form.format(address.removeprefix("http://"))
        errors = await collect_errors(url)
    errors += await collect_errors(url)

    assert [error for error in errors if "secret" in error.lower()] == []


@pytest.mark.parametrize("marker", [{"warnings": ["no StoreAPIs matched"]}, {"isPartial": True}])
async def test_partial_data_is_rejected(marker: dict[str, object]) -> None:
    async with server(200, vector("0") | marker) as (address, _):
        with pytest.raises(Unavailable, match="the data is incomplete"):
            await HttpMetricsProvider().query(address, "a")


async def test_promql_info_warning_is_ignored() -> None:
    response = vector("2") | {"warnings": ["PromQL info: metric might not be a counter"]}
    async with server(200, response) as (address, _):
        assert await HttpMetricsProvider().query(address, "a") == 2


@pytest.mark.parametrize(
    ("kind", "result", "message"),
    [
        ("vector", [{"histogram": [1, {"count": "1"}]}], "histogram_quantile"),
        ("matrix", [{"values": [[1, "1"]]}], "gives a matrix"),
        ("string", [1, "word"], "gives a string"),
        ("scalar", [1], "is not a Prometheus server"),
        ("vector", [{"value": [1, "word"]}], "is not a Prometheus server"),
        ("vector", [7], "is not a Prometheus server"),
    ],
)
async def test_non_numeric_result_is_explained(kind: str, result: object, message: str) -> None:
    async with server(200, {"data": {"resultType": kind, "result": result}}) as (address, _):
        with pytest.raises(SkepError, match=message):
            await HttpMetricsProvider().query(address, "a")


async def test_long_query_is_sent_by_post() -> None:
    async with server(200, vector("1")) as (address, requests):
        assert await HttpMetricsProvider().query(address, "a" * 9000) == 1

    assert requests[0].startswith(b"POST /api/v1/query ")
    assert requests[0].endswith(b"\r\n\r\nquery=" + b"a" * 9000)
