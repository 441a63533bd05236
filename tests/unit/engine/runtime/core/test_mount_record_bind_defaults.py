"""Propagation of binds that overlap the data root."""

from __future__ import annotations

import pytest

from engine.runtime.core.mount_parser import parse_bind
from engine.runtime.core.mount_record import check_data_root_propagation, with_data_root_propagation
from skep.api.errors import InvalidArgument

DATA_ROOT = "/var/lib/skep"


@pytest.mark.parametrize(
    ("bind", "propagation"),
    [
        ("/:/x", "rslave"),
        ("/var/lib/:/x:ro", "rslave"),
        ("/var/lib/skep:/x", "rslave"),
        ("//var/lib/skep/volumes:/x", "rslave"),
        ("/var:/x:rshared", "rshared"),
        ("/var/lib/skeptic:/x", "rprivate"),
        ("/var/li:/x:private", "private"),
        ("named:/x", ""),
    ],
)
def test_bind_of_the_data_root_defaults_to_rslave(bind: str, propagation: str) -> None:
    mount = with_data_root_propagation(parse_bind(bind), DATA_ROOT)
    check_data_root_propagation(mount, DATA_ROOT)

    assert mount.propagation == propagation


@pytest.mark.parametrize("propagation", ["private", "rprivate", "slave", "shared"])
def test_other_propagation_of_the_data_root_is_refused(propagation: str) -> None:
    mount = with_data_root_propagation(parse_bind(f"/var:/x:{propagation}"), DATA_ROOT)

    with pytest.raises(InvalidArgument, match='must use either propagation mode "rslave" or'):
        check_data_root_propagation(mount, DATA_ROOT)
