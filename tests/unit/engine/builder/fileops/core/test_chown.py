"""`--chown`. Source: the Dockerfile reference."""

from __future__ import annotations

import pytest

from engine.builder.fileops.core.chown import resolve_owner
from engine.runtime.core.users import NoSuchGroup, NoSuchUser

PASSWD = b"root:x:0:0::/root:/bin/sh\nweb:x:33:44::/:/bin/false\n"
GROUP = b"root:x:0:\nstaff:x:50:web\n"


@pytest.mark.parametrize(
    ("spec", "owner"),
    [
        ("55", (55, 55)),
        ("55:", (55, 55)),
        ("33", (33, 33)),
        ("55:66", (55, 66)),
        ("55:staff", (55, 50)),
        ("web", (33, 44)),
        ("web:staff", (33, 50)),
        ("web:7", (33, 7)),
        (":7", (0, 7)),
    ],
)
def test_owner_is_resolved_from_passwd_and_group(spec: str, owner: tuple[int, int]) -> None:
    assert owner == resolve_owner(spec, PASSWD, GROUP)


def test_unknown_names_are_errors() -> None:
    with pytest.raises(NoSuchUser):
        resolve_owner("nobody", PASSWD, GROUP)
    with pytest.raises(NoSuchGroup):
        resolve_owner("web:nobody", PASSWD, GROUP)
