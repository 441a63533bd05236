"""Generated values have their format, and use all the randomness that they are given."""

from __future__ import annotations

import base64
import random
import re
from collections import Counter
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.secrets.generate.core.settings import ValueSpec, generate_value
from skep.api.labels.table.secrets import ValueFormat


@given(st.integers(16, 300), st.integers())
def test_password_has_its_length_and_every_character_class(length: int, seed: int) -> None:
    password = generate_value(ValueSpec(length=length), random.Random(seed).randbytes)

    assert re.fullmatch(rb"(?=.*[A-Z])(?=.*[a-z])(?=.*\d)[A-Za-z\d]{%d}" % length, password)


def test_password_favours_no_character() -> None:
    every_byte_once = bytes(range(255, -1, -1))

    password = generate_value(ValueSpec(length=248), lambda _: every_byte_once)

    assert set(Counter(password).values()) == {4}


@pytest.mark.parametrize(
    ("value_format", "decode"),
    [
        (ValueFormat.HEX, lambda value: bytes.fromhex(value.decode())),
        (ValueFormat.BASE64, lambda value: base64.b64decode(value, validate=True)),
        (ValueFormat.BASE64URL, lambda value: base64.b64decode(value + b"=", b"-_", validate=True)),
        (ValueFormat.BYTES, bytes),
    ],
)
def test_length_counts_the_random_bytes_of_an_encoded_value(value_format, decode) -> None:
    value = generate_value(ValueSpec(value_format, 200), random.Random(1).randbytes)

    assert decode(value) == random.Random(1).randbytes(200)


def test_uuid_has_version_4() -> None:
    value = generate_value(ValueSpec(ValueFormat.UUID), random.Random(1).randbytes).decode()

    assert (str(UUID(value)), UUID(value).version) == (value, 4)
