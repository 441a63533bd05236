"""The secret with DNS zones: the forms that it accepts, and errors without credentials."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.gateway.core.dns_zones import parse_server, parse_zones
from tests.fakes.dns_zones import APEX, TOKEN, WILDCARD, format_zone
from tests.manual.pages import example

ZONE = format_zone()
TSIG = {"server": "ns.example.com", "key_name": "skep", "key_secret": "AAAA"}


@pytest.mark.parametrize(
    "data",
    [
        ZONE.decode().replace("\n", "\r\n").encode("utf-16"),
        ZONE.decode().encode("utf-8-sig"),
        format_zone(name="Example.COM.", wildcards=[f" {WILDCARD.upper()}."], provider="PowerDNS"),
        format_zone({"--auth-token": TOKEN}),
    ],
)
def test_other_spellings_mean_the_same(data):
    assert parse_zones(data) == parse_zones(ZONE)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"# empty", "missing required field `zone`"),
        (f"token = {TOKEN}".encode(), r"not valid TOML \(at line 1, column 9\)"),
        (f"[{TOKEN}]\n[{TOKEN}]\n".encode(), "not valid TOML"),
        (b"a = " + b"[" * 5000, "not valid TOML"),
        (b"\xff", "not UTF-8"),
        (b" " * 70000, "larger than"),
        (format_zone(auth_token=TOKEN), "unknown field `auth_token`"),
        (format_zone(**{TOKEN: 1}), "unknown field - at"),
        (format_zone(ttl=TOKEN), "Expected `int`, got `str`"),
        (format_zone(wildcards=[]), "no wildcards"),
        (format_zone(wildcards=[APEX]), "must begin with"),
        (format_zone(wildcards=["*.*.example.com"]), "not a DNS name"),
        (format_zone(wildcards=["*.badexample.com"]), "outside the zone"),
        (format_zone(wildcards=[f"*.w{n}.example.com" for n in range(21)]), "the limit is 20"),
        (format_zone(delegated_name="other.test"), "outside the zone"),
        (format_zone(name_servers=["ns:70000"]), "HOST:PORT"),
        (format_zone(provider="auto"), "not supported"),
        (format_zone(provider="route53"), "not supported"),
        (format_zone(provider=TOKEN), "use one of rfc2136, aliyun"),
        (format_zone(provider="cloudfare"), "did you mean cloudflare"),
        (format_zone({TOKEN: "auth_token"}), "takes only auth_token, pdns_server"),
        (ZONE.partition(b"[zone.options]")[0], "needs options"),
        (format_zone(provider="rfc2136"), "needs the options"),
        (format_zone(TSIG | {"key_secret": TOKEN}, provider="rfc2136"), "not in base64"),
        (format_zone(TSIG | {"key_algorithm": "hmac-md5"}, provider="rfc2136"), "one of"),
        (ZONE + ZONE, "more than once"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_error_names_the_cause_but_no_credential(data, reason):
    with pytest.raises(ValueError, match=reason) as error:
        parse_zones(data)

    assert TOKEN not in str(error.value)


@pytest.mark.parametrize(
    ("text", "expected"),
    [("ns", ("ns", 53)), ("ns:54", ("ns", 54)), ("::1", ("::1", 53)), ("[::1]:54", ("::1", 54))],
)
def test_server_may_have_a_port(text, expected):
    assert parse_server(text) == expected


@given(st.integers(0, len(ZONE)), st.integers(0, 9), st.binary(max_size=4))
def test_damaged_secret_is_parsed_or_refused(start, length, inserted):
    with suppress(ValueError):
        assert TOKEN not in repr(parse_zones(ZONE[:start] + inserted + ZONE[start + length :]))


def test_example_of_the_guide_is_valid():
    [zone] = parse_zones(example("dns-and-https.md", "zones").encode())

    assert zone.wildcards == (WILDCARD,)
