"""The values of secret variables stay out of health check results and `docker top`."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.containers.core.secret_env import SecretMask, check_process_table, mask_values
from engine.core.process_table import ProcessTable
from skep.api.errors import Forbidden


@pytest.mark.parametrize(
    ("output", "is_truncated", "expected"),
    [
        (b"ok", False, b"ok"),
        (b"A=hunter2 and hunter2.", False, b"A=[secret] and [secret]."),
        (b"hunter2345", False, b"[secret]"),
        (b"x\ny!", False, b"[secret]!"),
        (b"no hunt", False, b"no hunt"),
        (b"no hunt", True, b"no [secret]"),
        (b"", True, b""),
    ],
)
def test_whole_overlapping_and_cut_values_are_masked(
    output: bytes, is_truncated: bool, expected: bytes
) -> None:
    secrets = [b"hunter2", b"2345", b"x\ny\n", b""]

    assert SecretMask().apply(output, {*secrets}, is_truncated=is_truncated) == expected


@given(st.text("ab", min_size=1, max_size=4), st.text("ab ", max_size=20), st.booleans())
def test_masked_output_never_has_the_value(value: str, output: str, is_truncated: bool) -> None:
    assert value.encode() not in mask_values(
        output.encode(), [value.encode()], is_truncated=is_truncated
    )


@pytest.mark.parametrize(
    "secret",
    [
        b"\xef\xbb\xbfhunter2\r\n",
        b"postgres://shop:hunter2@db/shop",
        b"host:hunter2",
        b"deploy: hunter2",
        b"AUTH_HEADER=hunter2",
        b"name=hunter2\npassword=hunter2",
        b"db:5432:*:shop:hunter2\n",
        b'{"password": "hunter2"}',
        b"[client]\npassword = hunter2\n",
        b"\xff\x00\nhunter2\n",
    ],
)
def test_value_inside_a_secret_file_is_masked(secret: bytes) -> None:
    assert SecretMask().apply(b"bad: hunter2", {secret}, is_truncated=False) == b"bad: [secret]"


@pytest.mark.parametrize(
    "secret",
    [
        b"TLS=true\r\nDB_HOST='localhost'\nexport PORT=5432\nPW=hunter2\n",
        b"db:\n  tls: true\n  host: localhost\n  port: 5432\n  pw: hunter2\n",
        b'{"host": "localhost", "pw": "hunter2", "port":5432, "tls": true}',
    ],
)
def test_settings_inside_a_secret_file_stay_visible(secret: bytes) -> None:
    output = b'localhost:5432 {"ok": true} '

    masked = SecretMask().apply(output + b"hunter2", {secret}, is_truncated=False)

    assert masked == output + b"[secret]"


def test_mask_follows_a_reloaded_secret() -> None:
    mask = SecretMask()

    outputs = [mask.apply(b"a b", {secret}, is_truncated=False) for secret in (b"a", b"a", b"b")]

    assert outputs == [b"[secret] b", b"[secret] b", b"a [secret]"]


def test_process_table_with_an_environment_is_refused() -> None:
    table = ProcessTable(["PID", "CMD"], [["7", "sleep 9 HOME=/ TOKEN=hunter2"]])

    check_process_table(table, ["PASSWORD"])
    with pytest.raises(Forbidden, match="secret variable TOKEN"):
        check_process_table(table, ["TOKEN"])
