"""Parsing of ssh destinations."""

import pytest

from skep.api.errors import InvalidArgument
from skep.api.labels.table.cluster import SSH_DESTINATION
from skep.client.core.endpoint import parse_endpoint
from skep.client.machines.core.destination import Destination, parse_destination


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("My_Alias", Destination("My_Alias")),
        (" root@10.0.0.1\r\n", Destination("10.0.0.1", "root")),
        ("admin@node1.example.com:2222", Destination("node1.example.com", "admin", 2222)),
        ("ssh://admin@node1:22/", Destination("node1", "admin", 22)),
        ("ssh://admin@node1/run/skep.sock", Destination("node1", "admin")),
        ("ann@example.com@node1", Destination("node1", "ann@example.com")),
        ("root@2001:db8::1", Destination("2001:db8::1", "root")),
        ("root@[2001:db8::1]:2222", Destination("2001:db8::1", "root", 2222)),
    ],
)
def test_destination_survives_the_label_and_the_context(text, expected):
    destination = parse_destination(text)

    assert destination == expected
    assert parse_destination(SSH_DESTINATION.parse_text(str(destination))) == expected
    assert parse_endpoint(str(destination.endpoint)) == expected.endpoint


@pytest.mark.parametrize(
    "text",
    [
        *("", "root@", "@node1", "-oProxyCommand=true", "root@-x", "a b", "node1;true", "$(id)@a"),
        *("node1:0", "node1:70000", "node1:ssh", "tcp://node1", "node1/path", "nöde", "a" * 500),
    ],
)
def test_options_shell_syntax_and_bad_ports_are_refused(text):
    with pytest.raises(InvalidArgument, match=r"\[USER@\]HOST"):
        parse_destination(text)


def test_password_is_refused_without_being_repeated():
    with pytest.raises(InvalidArgument) as caught:
        parse_destination("root:hunter2@node1")

    assert "hunter2" not in caught.value.message
