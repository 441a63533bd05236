"""New keys arrive in the right mapping, and all other text stays."""

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from skep.api.errors import InvalidArgument
from skep.client.init.core.yaml_edits import Document, merge

NEW = {"a": {"b": {"new": 1}}}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (
            "a:\n  b:\n    c: 1 # c\n\n  # d\n  d:\n",
            "a:\n  b:\n    c: 1 # c\n    new: 1\n\n  # d\n  d:\n",
        ),
        ("a:\n    b: # empty\n", "a:\n    b: # empty\n        new: 1\n"),
        ("a:\r\n  b: ~", "a:\r\n  b:\r\n    new: 1"),
        ("a:\n  b:\n    c:\n    - 1\n", "a:\n  b:\n    c:\n    - 1\n    new: 1\n"),
        (
            "a:\n  b:\n    c: |\n      # x\n  d:\n",
            "a:\n  b:\n    c: |\n      # x\n    new: 1\n  d:\n",
        ),
        ("a: {b: {c: é🐝, }}\n", "a: {b: {c: é🐝, new: 1, }}\n"),
        ("a: {b: {c: }}\n", "a: {b: {c: , new: 1}}\n"),
        ("a: {b: {}}\n", "a: {b: {new: 1}}\n"),
        ("a: {b, c}\n", "a: {b: {new: 1}, c}\n"),
        ("x: &x {}\na:\n  b:\n    <<: *x\n", "x: &x {}\na:\n  b:\n    <<: *x\n    new: 1\n"),
        ("x: 1\n---\ny: 1\n", "x: 1\na:\n  b:\n    new: 1\n---\ny: 1\n"),
    ],
)
def test_keys_follow_the_layout(before, after):
    document = Document(before, "file")

    assert document.may_add(NEW)
    assert document.add(NEW) == after


@pytest.mark.parametrize(
    "text",
    [
        "a: {b: &b {c: 1}, d: *b}",
        "x: &x {c: 1}\na: {b: *x}",
        "x: &x {b: {c: 1}}\na: {<<: *x}",
        "a: {b: !reset {}}",
        "a: {b: {new: 2}}",
        "a: {b: [1]}",
    ],
)
def test_shared_and_existing_values_take_no_keys(text):
    assert not Document(text, "file").may_add(NEW)


def test_edit_that_would_change_a_value_is_refused():
    with pytest.raises(InvalidArgument, match="ends with a line break"):
        Document("a:\n  b:\n    c: |\n      text", "file").add(NEW)


TEXTS = st.text("ab #:-\n\"'{é", max_size=12)
VALUES = st.dictionaries(st.sampled_from("cde"), TEXTS | st.lists(TEXTS, max_size=2))


@given(VALUES, VALUES, TEXTS, st.sampled_from([None, True, False]), st.sampled_from([None, "|"]))
def test_any_style_of_dump_keeps_its_values(inner, outer, text, flow_style, style):
    values, additions = {"a": {"b": inner, **outer}}, {"a": {"b": {"new": text}, "z": text}}
    before = yaml.dump(values, default_flow_style=flow_style, default_style=style, width=20)

    assert yaml.safe_load(Document(before, "file").add(additions)) == merge(values, additions)
