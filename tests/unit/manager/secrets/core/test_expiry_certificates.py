"""Certificates are found in data as people save it."""

from __future__ import annotations

import json
import ssl
import textwrap

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.secrets.core.expiry import MAX_CERTIFICATES, find_earliest_validity
from tests.fakes.small_cluster import NOW_NS
from tests.fakes.web_certificates import make_certificate

_DAY_NS = 24 * 3600 * 10**9
_ROOT = make_certificate("root", start_ns=NOW_NS - _DAY_NS, days=3650)
_LEAF = make_certificate("shop.test", issuer=_ROOT, start_ns=NOW_NS, days=90)
_DER = ssl.PEM_cert_to_DER_cert(_LEAF.chain.removesuffix(_ROOT.chain).decode())
_DAMAGED = b"-----BEGIN CERTIFICATE-----\nAAAAA\n-----END CERTIFICATE-----\n"
_FILES = {
    "chain": _LEAF.chain,
    "key first": _LEAF.key + _LEAF.chain,
    "root first": _ROOT.chain + _LEAF.chain,
    "CRLF": _LEAF.pem.replace(b"\n", b"\r\n"),
    "one line": _LEAF.pem.replace(b"\n", b" "),
    "comments": "# Zürich - shop\nBag Attributes\n".encode() + _LEAF.pem,
    "UTF-8 with BOM": _LEAF.pem.decode().encode("utf-8-sig"),
    "UTF-16": _LEAF.pem.decode().encode("utf-16"),
    "DER": _DER,
    "JSON": json.dumps({"certificate": _LEAF.chain.decode().replace("\n", "\r\n")}).encode(),
    "YAML": f"tls: |\n{textwrap.indent(_LEAF.pem.decode(), '  ')}".encode(),
    "after a damaged one": _DAMAGED + _LEAF.chain,
}


@pytest.mark.parametrize("name", _FILES)
def test_earliest_end_of_a_chain_is_found(name: str) -> None:
    assert find_earliest_validity(_FILES[name]) == (NOW_NS, NOW_NS + 90 * _DAY_NS)


@pytest.mark.parametrize("data", [b"", b"password", _LEAF.key, _DAMAGED, _DER[:-1]], ids=range(5))
def test_other_data_has_no_validity(data: bytes) -> None:
    assert find_earliest_validity(data) is None


def test_certificates_past_the_limit_are_not_read() -> None:
    assert find_earliest_validity(_DAMAGED * MAX_CERTIFICATES + _LEAF.chain) is None


@given(st.integers(0, len(_DER) - 1), st.integers(0, 255))
def test_any_changed_byte_gives_a_validity_or_none(position: int, byte: int) -> None:
    validity = find_earliest_validity(_DER[:position] + bytes([byte]) + _DER[position + 1 :])

    assert validity is None or len(validity) == 2
