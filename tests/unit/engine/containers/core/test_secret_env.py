"""The values of secret variables stay out of health check results and `docker top`."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.containers.core.secret_env import check_process_table, mask_values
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

    assert mask_values(output, secrets, is_truncated=is_truncated) == expected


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
        b"db:5432:*:shop:hunter2\n",
        b'{"password": "hunter2"}',
        b"[client]\npassword = hunter2\n",
        b"\xff\x00\nhunter2\n",
    ],
)
def test_value_inside_a_secret_file_is_masked(secret: bytes) -> None:
    assert mask_values(b"bad: hunter2", [secret], is_truncated=False) == b"bad: [secret]"


def test_process_table_with_an_environment_is_refused() -> None:
    table = ProcessTable(["PID", "CMD"], [["7", "sleep 9 HOME=/ TOKEN=hunter2"]])

    check_process_table(table, ["PASSWORD"])
    with pytest.raises(Forbidden, match="secret variable TOKEN"):
        check_process_table(table, ["TOKEN"])
