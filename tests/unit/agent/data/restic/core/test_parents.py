"""Which files a backup reads again."""

import pytest

from agent.data.restic.core.parents import Basis, Parent, choose_basis


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([], Basis("id")),
        ([b"1 a [b]/\xff*"], Basis("id", ("a*b*/*",))),
        ([b"%d table" % (1 << 30)], Basis()),
        ([b"1 log", *(b"1 a/b/%d" % n for n in range(9000))], Basis("id", ("a/b", "log"))),
        ([b"1 file-%d" % n for n in range(9000)], Basis()),
    ],
    ids=["none", "odd name", "most bytes", "many in a folder", "many at the top"],
)
def test_unsettled_files_are_never_taken_from_the_parent(records, expected):
    listing = b"".join(record + b"\0" for record in records)

    assert choose_basis(Parent("id", 1 << 30, 1, 2), listing) == expected
