"""Parsing certificates and keys in the PEM variants that users save."""

from __future__ import annotations

import subprocess
from contextlib import suppress

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from hypothesis import given
from hypothesis import strategies as st

from manager.gateway.core.pem import MAX_BYTES, UnusablePem, read_bundle
from tests.fakes.web_certificates import make_certificate

ROOT = make_certificate("root")
INTERMEDIATE = make_certificate("middle", issuer=ROOT)
SHOP = make_certificate("Shop.example.com", "*.shop.example.com", "10.0.0.1", issuer=INTERMEDIATE)
LEAF = SHOP.chain.removesuffix(INTERMEDIATE.chain)
CURVE = b"-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"


def key_as(key: bytes, form: PrivateFormat, password: bytes = b"") -> bytes:
    encryption = BestAvailableEncryption(password) if password else NoEncryption()
    return load_pem_private_key(key, None).private_bytes(Encoding.PEM, form, encryption)


SPELLINGS = {
    "key first": SHOP.key + SHOP.chain,
    "root first": ROOT.chain + SHOP.key + INTERMEDIATE.chain + LEAF,
    "leaf twice": LEAF + SHOP.pem,
    "CRLF": SHOP.pem.replace(b"\n", b"\r\n"),
    "BOM": b"\xef\xbb\xbf" + SHOP.pem,
    "UTF-16": SHOP.pem.decode().encode("utf-16"),
    "text between": b"Bag Attributes\n" + SHOP.chain + "Schlüssel:\n".encode() + SHOP.key,
    "no line break between": SHOP.chain.rstrip() + SHOP.key.rstrip(),
    "indented": SHOP.pem.replace(b"\n", b"\n    "),
    "one line": SHOP.pem.replace(b"\n", b" "),
    "EC key": SHOP.chain + CURVE + key_as(SHOP.key, PrivateFormat.TraditionalOpenSSL),
}


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_every_spelling_gives_the_chain_in_order_and_then_the_key(spelling):
    assert read_bundle(SPELLINGS[spelling]).pem == SHOP.pem


def test_rsa_key_in_pkcs1_is_read():
    generated = make_certificate("a", key=rsa.generate_private_key(65537, 2048))

    assert (
        read_bundle(key_as(generated.key, PrivateFormat.TraditionalOpenSSL), generated.chain).pem
        == generated.pem
    )


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("shop.example.com", True),
        ("a.shop.example.com", True),
        ("*.shop.example.com", True),
        ("10.0.0.1", True),
        ("a.b.shop.example.com", False),
        ("*.example.com", False),
        ("example.com", False),
    ],
)
def test_wildcard_covers_one_label(host, expected):
    assert read_bundle(SHOP.pem).covers(host) == expected


def test_common_name_counts_without_alternative_names():
    assert read_bundle(make_certificate("a.b", has_alternative_names=False).pem).names == ("a.b",)


FAULTS = [
    (b"hunter2", "has no certificate"),
    (SHOP.key, "has no certificate"),
    (SHOP.chain, "has no private key"),
    (SHOP.chain + make_certificate("other").key, "does not match"),
    (SHOP.chain + key_as(SHOP.key, PrivateFormat.PKCS8, b"pw"), "encrypted"),
    (SHOP.chain + key_as(SHOP.key, PrivateFormat.TraditionalOpenSSL, b"pw"), "encrypted"),
    (SHOP.chain[:100] + SHOP.chain[165:] + SHOP.key, "damaged certificate"),
    (SHOP.chain + SHOP.key[:40] + SHOP.key[105:], "damaged private key"),
    (make_certificate("a", key=rsa.generate_private_key(65537, 1024)).pem, "weak"),
    (make_certificate("a", key=ec.generate_private_key(ec.SECP256K1())).pem, "unusual"),
    (SHOP.pem + bytes(MAX_BYTES), "the limit is"),
]


@pytest.mark.parametrize(("text", "reason"), FAULTS, ids=[reason for _, reason in FAULTS])
def test_unusable_text_is_refused_without_being_quoted(text, reason):
    with pytest.raises(UnusablePem, match=reason) as refusal:
        read_bundle(text)

    assert [
        word for word in text.split() if len(word) > 6 and word in str(refusal.value).encode()
    ] == []


@given(st.integers(0, len(SHOP.pem)), st.integers(0, 4), st.text("AQgw/+-\n\xff", max_size=4))
def test_damaged_text_raises_no_other_error(offset, length, inserted):
    with suppress(UnusablePem):
        read_bundle(SHOP.pem[:offset] + inserted.encode() + SHOP.pem[offset + length :])


def test_rsa_pss_key_is_refused_since_nodes_cannot_load_it():
    options = ["-newkey", "rsa-pss", "-nodes", "-keyout", "-", "-subj", "/CN=a"]
    pem = subprocess.run(["openssl", "req", "-x509", *options], check=True, capture_output=True)

    with pytest.raises(UnusablePem, match="RSA-PSS"):
        read_bundle(pem.stdout)
