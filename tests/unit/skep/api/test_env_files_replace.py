"""One variable of a secret changes, and the others stay as they are written."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.env_files import parse_env_secret, replace_variable


@pytest.mark.parametrize("content", [b"A=1\nKEY='x\ny'\nB=2", b'{"A": 1, "KEY": "x", "B": "2"}'])
@given(value=st.text("an$\\\"' #\n\r\t{}=\xe9", min_size=1))
def test_any_value_is_read_back_unchanged(content, value):
    changed = replace_variable(content, "KEY", value)
    assert parse_env_secret(changed) == {"A": "1", "KEY": value, "B": "2"}


def test_other_lines_stay_and_each_assignment_changes():
    content = b"# KEY=a\nexport KEY=%s\n\nURL=db:${KEY} # note\nKEY=%s\n"
    assert replace_variable(content % (b"a", b"b"), "KEY", "c") == content % (b"c", b"c")
