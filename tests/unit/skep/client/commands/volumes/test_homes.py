"""`skep volume set-home` prints the manager's warnings."""

import pytest

from skep.client.main import main


@pytest.mark.parametrize("command", ["volume set-home", "claim move"])
def test_warning_is_printed_and_the_command_succeeds(scripted_daemon, capsys, command):
    def respond(handler):
        handler.send_response(204)
        handler.send_header("Skep-Warning", "db.1%20still%20serves")
        handler.end_headers()

    scripted_daemon.responses["/cluster/claims/db.1/move"] = respond

    assert main([*command.split(), "db.1", "w2"]) == 0
    output = capsys.readouterr()
    assert (output.out, output.err.splitlines()[-1]) == ("db.1\n", "Warning: db.1 still serves")
