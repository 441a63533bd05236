"""Parsing and validation of the labels `skep.http.…`."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.http import HttpSettings, http_settings, parse_http_labels
from skep.api.types.networking.gateway import HostRule, TaskProtocol


def parse(**labels):
    prefixed = {f"skep.http.{key.replace('_', '-')}": text for key, text in labels.items()}
    return parse_http_labels({"skep.http.port": "80", **prefixed})


def test_service_without_the_labels_has_no_settings():
    assert parse_http_labels({"traefik.enable": "true"}) is None


@pytest.mark.parametrize("text", ["8080", " 8080\n", '"8080"', "8080/tcp"])
def test_port_alone_turns_the_gateway_on(text):
    assert parse(port=text) == HttpSettings(port=8080)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Shop.Example.com.", [("shop.example.com", "")]),
        ("https://shop.example.com/", [("shop.example.com", "")]),
        ("shop.example.com/Api/v1/*", [("shop.example.com", "/Api/v1")]),
        ("a.test,\r\n  *.b.test/x/,\n", [("a.test", ""), ("*.b.test", "/x")]),
        ("'a.test, a.test'", [("a.test", "")]),
        ("a.test/%7euser/%c3%bc, a.test/~user/%C3%BC", [("a.test", "/~user/%C3%BC")]),
        ("localhost", [("localhost", "")]),
    ],
)
def test_hosts_are_parsed_leniently(text, expected):
    assert [(rule.name, rule.path) for rule in parse(host=text).hosts] == expected


def test_hosts_lead_to_the_first_port_unless_they_name_another():
    settings = parse(port="9000, 9001/tcp,9000", host="a.test, b.test:9000, a.test:9001/console")

    assert settings.ports == (9000, 9001)
    assert settings.hosts == (
        HostRule(name="a.test"),
        HostRule(name="b.test"),
        HostRule(name="a.test", path="/console", port=9001),
    )


def test_host_cannot_lead_to_two_ports():
    with pytest.raises(InvalidSpec, match="leads to two ports"):
        parse(port="80,81", host="a.test,a.test:81")


def test_other_labels_are_read():
    settings = parse(
        preview_host="next.test", protocol="H2C", trusted_proxies="10.1.2.3/16, ::1", drain="2 min"
    )

    assert settings == HttpSettings(
        port=80,
        protocol=TaskProtocol.H2C,
        hosts=(HostRule(name="next.test", is_preview=True),),
        trusted_proxies=("10.1.0.0/16", "::1/128"),
        drain_ns=120 * 10**9,
    )


@pytest.mark.parametrize(
    ("key", "text"),
    [
        *(
            ("port", text)
            for text in ("", "0", "65536", "http", "80,", "1,2,3,4,5,6,7,8,9", "80; shutdown", "٨٠")
        ),
        ("host", ""),
        ("host", "a.test:8080"),
        ("host", "a.test:0"),
        ("host", "a.test:80:80"),
        ("preview_host", "https://a.test:443"),
        ("host", "a.test\nbackend other"),
        ("host", "a.test;del server x"),
        ("host", "a.test/%[src]"),
        ("host", "a.test/x\ny"),
        ("host", "a.test/x/../y"),
        ("host", "a.test//x"),
        ("host", "a.test/" + "x" * 200),
        ("host", "/api"),
        ("host", "a.*.test"),
        ("host", "bücher.test"),
        ("host", "x" * 4097),
        ("host", ",".join(f"h{number}" for number in range(101))),
        ("protocol", "udp"),
        ("trusted_proxies", "proxy.test"),
        ("trusted_proxies", "fe80::1%eth0\nshow info"),
        ("drain", "2h"),
        ("drain", "soon"),
    ],
)
def test_invalid_label_is_refused_by_name(key, text):
    with pytest.raises(InvalidSpec, match=f"label skep.http.{key.replace('_', '-')}: "):
        parse(**{key: text})


def test_host_needs_the_port():
    with pytest.raises(InvalidSpec, match=r"skep\.http\.host: it needs skep\.http\.port"):
        parse_http_labels({"skep.http.host": "a.test"})


def test_host_cannot_be_its_own_preview():
    with pytest.raises(InvalidSpec, match="is also in"):
        parse(host="a.test", preview_host="A.test")


def test_invalid_stored_label_leaves_the_service_without_a_route():
    assert http_settings({"skep.http.port": "web"}) is None


@given(st.text(st.sampled_from("ab.-/*%2F,; \n\r\t#\\\"'{}$:") | st.characters(), max_size=30))
def test_accepted_host_has_only_harmless_characters(text):
    settings = http_settings({"skep.http.port": "80", "skep.http.host": text})

    for rule in settings.hosts if settings else ():
        assert re.fullmatch(r"(\*\.)?[a-z0-9_.-]+", rule.name)
        assert re.fullmatch(r"[A-Za-z0-9/._~@+=%-]*", rule.path)
