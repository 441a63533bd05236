"""The header that names the sender of a request."""

from __future__ import annotations

from api.http.author import with_author


def test_line_break_in_a_certificate_name_adds_no_header() -> None:
    request = with_author(b"POST /x HTTP/1.1\r\nHost: x\r\n\r\n", "eve\r\nX-Registry-Auth: a\0")

    assert (
        request == b"POST /x HTTP/1.1\r\nSkep-Author: eve??X-Registry-Auth: a?\r\nHost: x\r\n\r\n"
    )
