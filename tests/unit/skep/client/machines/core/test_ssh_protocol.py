"""The errors of ssh and sudo."""

import pytest

from skep.api.errors import Forbidden, Unauthenticated, Unavailable
from skep.client.machines.core.destination import Destination
from skep.client.machines.core.ssh_protocol import explain_ssh_failure, explain_sudo_failure

_DESTINATION = Destination("node1", "ann", 2222)


@pytest.mark.parametrize(
    ("stderr", "kind", "text"),
    [
        ("Host key verification failed.", Unauthenticated, "run `ssh -p 2222 ann@node1` once"),
        (
            "@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\nHost key verification failed.",
            Unauthenticated,
            "has changed",
        ),
        ("ann@node1: Permission denied (publickey).", Unauthenticated, "Check the user and"),
        ("ssh: connect to host node1 port 2222: Connection refused", Unavailable, "refused"),
    ],
)
def test_failure_of_ssh_names_its_remedy(stderr, kind, text):
    error = explain_ssh_failure(_DESTINATION, stderr)

    assert (type(error), text in error.message) == (kind, True)


@pytest.mark.parametrize(
    ("stderr", "kind"),
    [
        ("sudo: a password is required", Unauthenticated),
        ("Sorry, try again.\nsudo: 1 incorrect password attempt", Unauthenticated),
        ("sudo-rs: interactive authentication is required", Unauthenticated),
        ("ann is not in the sudoers file.", Forbidden),
        ("Sorry, user ann is not allowed to execute '/usr/bin/sh -c true' as root", Forbidden),
        ("sudo: sorry, you must have a tty to run sudo", Forbidden),
    ],
)
def test_only_a_missing_or_wrong_password_leads_to_a_question(stderr, kind):
    assert type(explain_sudo_failure(_DESTINATION, stderr)) is kind
