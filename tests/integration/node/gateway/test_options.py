"""A service's options in the real proxy: guards, limits, redirects, prefixes and headers."""

from __future__ import annotations

import asyncio
import json

import pytest
from aiohttp import ClientSession, TCPConnector
from h2 import events
from msgspec.structs import replace

from engine.gateway.core.haproxy.slots import INITIAL_POOL_SIZE
from engine.gateway.core.reasons import REASONS
from skep.api.types.networking.gateway import HostRule, ListenerSettings, RequestField, Split
from skep.api.types.networking.http_options import (
    MAX_PAGE_BYTES,
    MAX_RESPONSE_HEADER_BYTES,
    HttpOptions,
    MaintenancePage,
    PasswordFile,
    RateLimit,
)
from tests.integration.node.gateway.departures import NOTICED_PROTOCOLS, wait_for_response
from tests.integration.node.gateway.harness import GATEWAY, raw_request, steady_load
from tests.integration.node.gateway.http2 import Http2Client
from tests.integration.node.gateway.logins import (
    ACCOUNTS,
    PASSWORDS,
    PROTECTED,
    SLOW_HASH,
    list_paths,
    login,
    send_raw,
)
from tests.integration.node.gateway.observations import wait_for_entries
from tests.integration.node.gateway.tls import new_certificate, without_verification
from tests.support.waiting import until

SHOP = (HostRule(name="shop.test"),)
OTHER_HASH = "$apr1$7z/SSwqD$5n.IZOXI4j0g1chy4zcvo."
PAGE = MaintenancePage(body=b"back soon", content_type="text/html", retry_after_s=120)


async def get_status(harness, source, *forwarded_for, path="/"):
    """Return the status of a request from a loopback address."""
    async with ClientSession(connector=TCPConnector(local_addr=(source, 0))) as client:
        host = "[::1]" if ":" in source else GATEWAY
        headers = [("Host", "shop.test"), *(("X-Forwarded-For", line) for line in forwarded_for)]
        async with client.get(f"http://{host}{path}", headers=headers) as response:
            return response.status


async def test_every_hash_of_htpasswd_admits_only_its_password(harness):
    await harness.serve("a", options=PROTECTED)

    for user, (password, _) in ACCOUNTS.items():
        for _ in range(2):  # the second answer comes from the cache
            assert await harness.get(**login(user, "x" + password)) == "401", user
            assert await harness.get(**login(user, password)) == "a", user


async def test_missing_and_malformed_credentials_get_a_challenge(harness):
    await harness.serve("a", options=PROTECTED)
    values = ["", "Basic", "Basic !", "Basic A", "Basic AAAA", "Bearer x", "Basic " + "A" * 9000]
    logins = [login("nobody"), login(password=""), login("bcrypt", "secret\0secret"), login("")]

    for headers in ({}, *logins, *({"Authorization": value} for value in values)):
        async with harness.client.get(harness.url(), headers=headers) as response:
            assert response.status == 401, headers
            assert response.headers["WWW-Authenticate"].startswith("Basic realm=")
    assert list_paths(harness) == []


async def test_task_gets_the_user_name_instead_of_the_password(harness):
    await harness.serve("a", options=PROTECTED)

    seen = json.loads(await harness.get("/headers", **login(), **{"X-Forwarded-User": "root"}))

    assert (seen["x-forwarded-user"], "authorization" in seen) == (["apr1"], False)


async def test_only_a_preflight_passes_the_password_and_only_if_allowed(harness):
    preflight = {"Origin": "https://app.test", "Access-Control-Request-Method": "PUT"}

    async def send(method="OPTIONS", headers=preflight, **options):
        async with harness.client.request(
            method, harness.url("/headers"), headers=headers, **options
        ) as response:
            return response.status, await response.text()

    await harness.serve("a", options=PROTECTED)
    assert (await send())[0] == 401

    allowed = replace(PROTECTED, allows_preflight=True)
    await harness.serve("a", options=allowed)
    status, seen = await send(headers=preflight | {"X-Forwarded-User": "root"})
    assert (status, "x-forwarded-user" in json.loads(seen)) == (200, False)
    for request in (
        {"method": "GET"},
        {"headers": {"Origin": "https://app.test"}},
        {"headers": preflight | {"X-HTTP-Method-Override": "GET"}},
        {"data": b"body"},
    ):
        assert (await send(**request))[0] == 401, request

    client = Http2Client(
        *await asyncio.open_connection(GATEWAY, harness.proxy.get_route_port("web"))
    )
    head = {":method": "OPTIONS", ":scheme": "http", ":authority": "shop.test", ":path": "/"}
    client.connection.send_headers(1, [*(head | preflight).items()], end_stream=True)
    assert (await client.wait_for(events.DataReceived)).data == b"a"
    client.writer.close()

    await harness.serve("a", options=replace(allowed, allowed_subnets=()))
    assert (await send())[0] == 403


async def test_page_at_a_stripped_prefix_is_redirected_to_its_folder(harness):
    hosts = (HostRule(name="shop.test", path="/app"), HostRule(name="api.test"))
    options = HttpOptions(strips_prefix=True, redirects_prefix=True)
    await harness.serve("a", options=options, hosts=hosts)

    assert await raw_request("shop.test", "/app") == (308, "/app/")
    assert await raw_request("shop.test", "/app?q=%25&r") == (308, "/app/?q=%25&r")
    for request in (
        ("shop.test", "/app/"),
        ("api.test", "/app"),
        ("shop.test", "/app", "Origin: http://a.test"),
    ):
        assert await raw_request(*request) == (200, "a")
    assert (
        await send_raw(harness, b"DELETE /app HTTP/1.1\r\nHost: shop.test\r\n\r\n", port=80) == 200
    )


async def test_rotation_ends_a_remembered_password_without_a_reload(harness):
    await harness.serve("a", options=PROTECTED)
    assert await harness.get(**login()) == "a"
    instance = (await harness.proxy.report()).instance

    rotated = PasswordFile(id="2", hashes=(("apr1", OTHER_HASH),))
    await harness.serve("a", options=HttpOptions(passwords=rotated))

    assert await harness.get(**login()) == "401"
    assert await harness.get(**login(password="other")) == "a"
    assert (await harness.proxy.report()).instance == instance


async def test_new_daemon_restores_only_the_hashes_that_its_journal_names(harness):
    await harness.serve("a", options=PROTECTED)
    await harness.restart_daemon()

    await harness.serve("a", options=HttpOptions(passwords=PasswordFile(id="1")))
    assert await harness.get(**login()) == "a"

    await harness.serve("a", options=HttpOptions(passwords=PasswordFile(id="2")))
    assert await harness.get(**login()) == "503"


@pytest.mark.parametrize("protocol", NOTICED_PROTOCOLS)
async def test_slow_hash_delays_nobody_else_and_fails_closed_if_its_client_leaves(
    harness, protocol
):
    hashes = (("slow", SLOW_HASH), *PASSWORDS.hashes)
    await harness.serve("a", options=HttpOptions(passwords=PasswordFile(hashes=hashes)))
    assert await harness.get(**login()) == "a"
    instance = (await harness.proxy.report()).instance
    port = harness.proxy.get_route_port("web")
    slow = asyncio.ensure_future(wait_for_response(protocol, port, "/left", login("slow")))

    assert await harness.count_responses(5, **login()) == {"a": 5}
    assert not slow.done()

    slow.cancel()
    head = f"GET /left HTTP/1.1\r\nHost: a\r\nAuthorization: {login('slow', 'x')['Authorization']}"
    assert await send_raw(harness, f"{head}\r\n\r\n".encode(), then_leave=True) != 200
    assert await asyncio.gather(*(harness.get(**login("bcrypt")) for _ in range(3))) == ["a"] * 3
    assert "/left" not in list_paths(harness)
    assert (await harness.proxy.report()).instance == instance


async def test_first_login_may_have_a_large_body(harness):
    await harness.serve("a", options=PROTECTED)

    async with harness.client.post(
        harness.url("/upload"), headers=login("bcrypt"), data=b"x" * 10**6
    ) as response:
        assert await response.text() == "1000000"


async def test_guard_covers_ports_previews_and_canaries_but_not_challenges(harness):
    hosts = (*SHOP, HostRule(name="next.test", is_preview=True))
    match = RequestField(name="X-Canary")
    split = Split(period="1", share=50, canaries=("new",), matches=(match,))
    settings = {"hosts": hosts, "split": split, "acme_thumbprint": "print"}
    for options, status in (
        (PROTECTED, 401),
        (HttpOptions(allowed_subnets=()), 403),
        (HttpOptions(maintenance=PAGE), 503),
    ):
        await harness.serve("a", "new", options=options, **settings)

        assert await harness.count_responses(4) == {str(status): 4}
        assert await harness.get(**{"X-Canary": "1"}) == str(status)
        for host in ("shop.test", "next.test", "SHOP.test.:80"):
            for path in ("/", "//", "/%2e/x", "/.well-known/acme-challenge/../../x"):
                assert (await raw_request(host, path))[0] == status
        assert await raw_request("shop.test", "/.well-known/acme-challenge/t") == (200, "t.print")
    assert list_paths(harness) == []


async def test_containers_that_use_the_virtual_address_are_exempt(harness):
    await harness.serve("a", options=PROTECTED, hosts=SHOP, has_internal_clients=True)

    assert await harness.get() == "a"
    assert (await raw_request("shop.test"))[0] == 401


async def test_address_list_judges_the_real_client(harness):
    options = HttpOptions(allowed_subnets=("127.0.5.0/25", "203.0.113.7/32", "2001:db8::/33"))
    await harness.serve("a", options=options, hosts=SHOP, trusted_proxies=("127.0.9.0/24",))
    proxy = "127.0.9.1"
    expected = {
        ("127.0.5.127",): 200,
        ("127.0.5.128",): 403,
        ("127.0.5.128", "203.0.113.7"): 403,
        ("127.0.5.1", "198.51.100.1"): 200,
        (proxy,): 403,
        (proxy, "203.0.113.7"): 200,
        (proxy, "203.0.113.7:4711"): 200,
        (proxy, "::ffff:203.0.113.7"): 200,
        (proxy, "198.51.100.1, 203.0.113.7, 127.0.9.2"): 200,
        (proxy, "203.0.113.7, 198.51.100.1"): 403,
        (proxy, "203.0.113.7", "198.51.100.1"): 403,
        (proxy, '203.0.113.7, "x, 198.51.100.1'): 403,
        (proxy, "203.0.113.7, unknown"): 403,
        (proxy, "203.0.113.7/0"): 403,
        (proxy, "203.0.113.263"): 403,
        (proxy, "2001:DB8:7fff::1"): 200,
        (proxy, "[2001:db8::1]:4711"): 200,
        (proxy, "2001:db8:8000::1"): 403,
        ("::1",): 403,
    }

    assert {case: await get_status(harness, *case) for case in expected} == expected

    await harness.serve("a", options=HttpOptions(allowed_subnets=("::1/128",)), hosts=SHOP)
    assert [await get_status(harness, source) for source in ("::1", GATEWAY)] == [200, 403]


async def test_address_list_judges_the_client_in_the_proxy_protocol(harness):
    options = HttpOptions(allowed_subnets=("203.0.113.7/32", f"{GATEWAY}/32"))
    listener = ListenerSettings(balancers=(f"{GATEWAY}/32",))
    await harness.serve("a", options=options, hosts=SHOP, listener=listener)
    head = "GET / HTTP/1.1\r\nHost: shop.test\r\nX-Forwarded-For: 203.0.113.7\r\n\r\n"

    for client, status in (("203.0.113.7", 200), ("203.0.113.8", 403)):
        data = f"PROXY TCP4 {client} {GATEWAY} 4711 80\r\n{head}".encode()
        assert await send_raw(harness, data, port=80) == status


async def test_rate_limit_counts_each_client_of_each_service(harness):
    options = HttpOptions(rate_limit=RateLimit(3, 3600))
    await harness.serve("a", options=options, hosts=SHOP, trusted_proxies=("127.0.9.1/32",))
    await harness.serve("b", service="other", options=options)

    assert await harness.count_responses(5) == {"a": 3, "429": 2}
    async with harness.client.get(harness.url()) as response:
        assert 1000 < int(response.headers["Retry-After"]) <= 1200
    assert await get_status(harness, GATEWAY, "198.51.100.1") == 429
    assert await get_status(harness, "127.0.5.1") == 200
    assert await harness.get(key="other") == "b"
    clients = [f"2001:db8::{number}" for number in range(4)] + ["2001:db8:0:1::1"]
    statuses = [await get_status(harness, "127.0.9.1", client) for client in clients]
    assert statuses == [200, 200, 200, 429, 200]


async def test_limited_client_gets_through_again(harness):
    await harness.serve("a", options=HttpOptions(rate_limit=RateLimit(2, 1)))

    for expected in ("429", "a"):

        async def is_expected(expected=expected):
            return await harness.get() == expected

        await until(is_expected)


async def test_body_limit_holds_with_and_without_a_length(harness):
    async def post(size, *, is_chunked=False):
        async def chunks():
            for part in (size // 2, size - size // 2):
                yield b"x" * part

        body = chunks() if is_chunked else b"x" * size
        async with harness.client.post(harness.url("/upload"), data=body) as response:
            return await response.text() if response.status == 200 else response.status

    await harness.serve("a", options=HttpOptions(max_body_bytes=1000))
    assert [await post(size) for size in (0, 1000, 1001)] == ["0", "1000", 413]
    assert [await post(size, is_chunked=True) for size in (1000, 1001)] == ["1000", 413]
    head = b"POST /upload HTTP/1.1\r\nHost: a\r\nUpgrade: other\r\nConnection: upgrade\r\n"
    chunk = b"Transfer-Encoding: chunked\r\n\r\n7d0\r\n" + b"x" * 2000
    assert await send_raw(harness, head + chunk) == 413
    async with harness.client.ws_connect(harness.url("/socket")) as socket:
        await socket.send_str("x" * 2000)
        assert len(await socket.receive_str()) == 2003

    await harness.serve("a", options=HttpOptions(max_body_bytes=10**6))
    assert await post(10**6) == "1000000"
    assert await post(16384, is_chunked=True) == "16384"
    unfinished = b"POST /upload HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nffff\r\n"
    assert await send_raw(harness, unfinished + b"x" * 20000) == 411


async def test_body_limit_holds_over_http2(harness):
    await harness.serve("a", options=HttpOptions(max_body_bytes=1000))
    client = Http2Client(
        *await asyncio.open_connection(GATEWAY, harness.proxy.get_route_port("web"))
    )

    assert await client.get() == "a"
    for size, status in ((1000, b"200"), (1001, b"413")):
        stream = client.start_request("/upload", {":method": "POST"})
        client.flush()
        assert await harness.get() == "a"  # the body arrives after the headers
        client.connection.send_data(stream, b"x" * size, end_stream=True)
        assert dict((await client.wait_for(events.ResponseReceived)).headers)[b":status"] == status
    client.writer.close()


async def test_refusal_of_a_large_upload_reaches_an_http2_client(harness, tmp_path):
    body = tmp_path / "body"
    body.write_bytes(bytes(3 << 20))
    settings = {"hosts": SHOP, "certificates": (new_certificate("shop.test"),)}
    headers = (("X-Frame-Options", "DENY"),)
    refusals = {
        "body-too-large": (413, HttpOptions(max_body_bytes=1000)),
        "password": (401, PROTECTED),
        "address": (403, HttpOptions(allowed_subnets=())),
        "maintenance": (503, HttpOptions(maintenance=PAGE)),
    }

    for status, options in refusals.values():
        await harness.serve("a", options=replace(options, response_headers=headers), **settings)
        curl = await asyncio.create_subprocess_exec(
            *("curl", "-sSk", "--noproxy", "*", "--resolve", f"shop.test:443:{GATEWAY}"),
            *(
                "-w",
                "%{http_version} %{http_code} %header{x-frame-options}",
                "-o",
                tmp_path / "out",
            ),
            *("--data-binary", f"@{body}", "https://shop.test/upload"),
            stdout=asyncio.subprocess.PIPE,
        )
        output, _ = await curl.communicate()
        assert (curl.returncode, output.decode()) == (0, f"2 {status} DENY")

    assert ((tmp_path / "out").read_bytes(), list_paths(harness)) == (PAGE.body, [])
    entries = await wait_for_entries(harness, len(refusals))
    assert [(entry.ServiceID, entry.Status, entry.Reason) for entry in entries] == [
        ("web", status, REASONS[word]) for word, (status, _) in refusals.items()
    ]
    (row,) = await harness.proxy.take_traffic()
    assert (row.service_id, row.task_id, row.count.requests, row.count.errors) == ("web", "", 4, 0)


async def test_http2_connection_survives_refused_and_abandoned_uploads(harness):
    await harness.serve("a", options=PROTECTED)
    client = Http2Client(
        *await asyncio.open_connection(GATEWAY, harness.proxy.get_route_port("web"))
    )
    upload = {":method": "POST", "content-length": "1000"}

    abandoned = client.start_request("/upload", upload)
    client.connection.send_data(abandoned, b"x")
    assert await client.get("/", login("bcrypt")) == "a"
    client.connection.reset_stream(abandoned)
    # These requests get their answer before any byte of the body.
    for head in (
        {":method": "POST"},
        {**upload, "expect": "100-continue"},
        {**upload, "content-length": str(1 << 30)},
    ):
        client.start_request("/upload", head)
        assert dict((await client.wait_for(events.ResponseReceived)).headers)[b":status"] == b"401"

    entries = await wait_for_entries(harness, 5)
    assert ({entry.ServiceID for entry in entries}, list_paths(harness)) == ({"web"}, ["/"])
    assert sum(row.count.requests for row in await harness.proxy.take_traffic()) == 5
    client.writer.close()


async def test_largest_page_and_headers_arrive_unchanged(harness):
    policy = "default-src 'self'; img-src \"a\", %[src] 100% $HOME \\n # ~|<< ;"
    policy = policy.ljust(MAX_RESPONSE_HEADER_BYTES - 100, "x")
    headers = (("Content-Security-Policy", policy), ("Server", ""), ("Content-Type", "a/b"))
    body = (bytes(range(1, 256)) * 100)[:MAX_PAGE_BYTES]
    page = replace(PAGE, body=body, allowed_subnets=("127.0.5.0/24",))
    options = HttpOptions(response_headers=headers)
    await harness.serve("a", options=options)

    async with harness.client.get(harness.url("/headers"), headers={"A": "x" * 20000}) as response:
        assert response.headers["Content-Security-Policy"] == policy
        assert response.headers.getall("Content-Type") == ["a/b"]
        assert "Server" not in response.headers

    await harness.serve("a", options=replace(options, maintenance=page), hosts=SHOP)
    async with harness.client.get(harness.url()) as response:
        assert (response.status, await response.read()) == (503, body)
        assert response.headers["Content-Security-Policy"] == policy
        assert (response.headers["Retry-After"], response.content_type) == ("120", "text/html")
    assert await get_status(harness, "127.0.5.1") == 200


@pytest.mark.parametrize("header", [("X-A", "1\r\nSet-Cookie: a"), ("X A", "1")])
async def test_route_with_an_invalid_header_is_not_served(harness, header):
    await harness.serve("a", options=HttpOptions(response_headers=(header,)), hosts=SHOP)

    assert (await raw_request("shop.test"))[0] == 404
    assert "is not a valid header" in (await harness.proxy.report()).problem


async def test_prefix_is_stripped_however_it_is_spelled(harness):
    hosts = (HostRule(name="shop.test", path="/api/v1"), HostRule(name="api.test"))
    await harness.serve("a", options=HttpOptions(strips_prefix=True), hosts=hosts)
    expected = {
        "/api/v1": "/",
        "/api/v1/?next=/api/v1": "/",
        "/api/v1/api/v1/": "/api/v1/",
        "//%61pi/./v1;id=1/x//y": "/x//y",
    }

    for path, stripped in expected.items():
        assert await raw_request("shop.test", path) == (200, "a")
        assert list_paths(harness)[-1] == stripped
    forged = "X-Forwarded-Prefix: /forged"
    seen = json.loads((await raw_request("shop.test", "/api/v1/headers", forged))[1])
    assert seen["x-forwarded-prefix"] == ["/api/v1"]
    assert "x-forwarded-prefix" not in (await raw_request("api.test", "/headers", forged))[1]


async def test_redirect_keeps_scheme_port_path_and_query(harness):
    hosts = (*SHOP, HostRule(name="www.shop.test", redirect_to="shop.test"))
    await harness.serve("a", hosts=hosts, acme_thumbprint="print")
    target = "/a%20b/?q=%25[src]&r"

    assert await raw_request("www.shop.test:81", target) == (308, f"http://shop.test:81{target}")
    assert await raw_request("www.shop.test", "/.well-known/acme-challenge/t") == (200, "t.print")
    assert await raw_request("shop.test") == (200, "a")

    certificates = (new_certificate("www.shop.test"),)
    await harness.serve("a", hosts=hosts, certificates=certificates, options=PROTECTED)
    async with harness.client.get(
        f"https://{GATEWAY}/a?b",
        headers={"Host": "www.shop.test"},
        ssl=without_verification(),
        server_hostname="www.shop.test",
        allow_redirects=False,
    ) as response:
        assert (response.status, response.headers["Location"]) == (308, "https://shop.test/a?b")


async def test_changed_options_fail_no_request(harness):
    await harness.serve("a")

    async with steady_load(harness) as responses:
        for number in range(30):
            options = HttpOptions(response_headers=(("X-Number", str(number)),) * (number % 3))
            await harness.serve("a", options=options)

    assert set(responses) == {"a"}


async def test_request_that_waits_across_a_reload_keeps_its_path_and_login(harness):
    settings = {
        "hosts": (HostRule(name="shop.test", path="/api"),),
        "options": replace(PROTECTED, strips_prefix=True),
        "is_counted": True,
        "waits_for_task": True,
    }
    await harness.serve(**settings)
    header = f"Authorization: {login()['Authorization']}"
    request = asyncio.ensure_future(raw_request("shop.test", "/api/api/x", header))

    async def is_waiting():
        return any(row.open for row in (await harness.proxy.report()).requests)

    await until(is_waiting)
    others = (f"other{number}" for number in range(INITIAL_POOL_SIZE))
    await harness.proxy.apply({name: harness.route(service=name) for name in others})
    await until(is_waiting)
    await harness.serve("a", **settings)

    assert await request == (200, "a")
    assert ("a", "GET", "/api/x") in harness.received


async def test_refusals_count_for_their_service_and_maintenance_is_no_error(harness):
    for options in (PROTECTED, HttpOptions(maintenance=PAGE)):
        await harness.serve("a", options=options)
        await harness.get()

    (row,) = await harness.proxy.take_traffic()

    assert (row.service_id, row.task_id, row.count.requests, row.count.errors) == ("web", "", 2, 0)
    entries = await wait_for_entries(harness, 2)
    assert [(entry.ServiceID, entry.Reason) for entry in entries] == [
        ("web", REASONS[word]) for word in ("password", "maintenance")
    ]
