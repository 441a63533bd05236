"""A message keeps Skep's phrases, names and addresses, and nothing else."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.client.bundle.core.messages import MessageFilter, list_word_pairs
from skep.client.bundle.vocabulary import read_word_pairs

TASK_ID = "k3x09fqak3x09fqak3x09fqab"


@pytest.fixture(scope="module")
def messages():
    messages = MessageFilter(read_word_pairs())
    for name in ("web", "node", "node2", "container", TASK_ID):
        messages.add_name(name)
    return messages


def test_pairs_come_from_literals_but_not_from_docstrings_or_comments():
    source = '"""Two words."""\nraise E(f"cannot mount {name}: {error}")  # "a comment"\n'

    assert list(list_word_pairs(source)) == [("cannot", "mount"), ("mount", "{}")]


@pytest.mark.parametrize(
    "message",
    [
        "it did not answer within 20 s",
        "starting container failed",
        "this node (10.0.0.1) cannot reach node2 (fd00::2): open UDP port 4789 in both directions",
        f"web.1.{TASK_ID}: no space left on device",
        "node/node2: Connection refused [fd00::2]:2377",
    ],
)
def test_own_message_stays_whole(messages, message):
    assert messages.apply(message) == message


@pytest.mark.parametrize(
    "secret",
    [
        *("hunter2", "secret", "password", "'1234'", "12345678", "correct horse battery staple"),
        *("https://ann:web@10.0.0.1/", "http://10.0.0.1/hook", "token=web", "web:web@10.0.0.1"),
        *("fe80::1%hunter2", "web.hunter2", "web/123456", "-----BEGIN\nMIIE+/a==\n", "a{}b"),
    ],
)
def test_foreign_text_is_hidden_whatever_it_looks_like(messages, secret):
    message = f"No such image: {secret} Connection refused"

    assert messages.apply(message) == "No such image: (hidden) Connection refused"


@given(st.text(max_size=30), st.text(max_size=30))
def test_marker_never_survives(messages, before, after):
    assert "m4rker" not in messages.apply(f"No such image: {before}m4rker{after} node2")
