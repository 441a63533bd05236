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


def build_member(slot, state="running", reason=""):
    return {
        "Name": f"db.{slot}", "Service": "db", "Slot": slot, "NodeID": "", "Hostname": f"n{slot}",
        "Volumes": [f"rows-{slot}"], "GroupVolumes": ["rows"], "State": state, "Reason": reason,
    }  # fmt: skip


@pytest.mark.parametrize(
    ("flags", "level", "rows"),
    [
        ([], "0.6.0", ["db n1,n3 rows running", "db.2 n2 rows-2 waiting: down"]),
        (["--all"], "0.6.0", None),
        ([], "0.5.0", None),
    ],
)
def test_running_members_share_a_row(scripted_daemon, capsys, flags, level, rows):
    members = [build_member(1), build_member(2, "waiting", "down"), build_member(3)]
    scripted_daemon.responses["/cluster/claims"] = members
    scripted_daemon.responses["/cluster/compatibility"] = {"Level": level}

    assert main(["volume", "homes", *flags]) == 0
    lines = [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()[1:]]
    apart = ["db.1 n1 rows-1 running", "db.2 n2 rows-2 waiting: down", "db.3 n3 rows-3 running"]
    assert lines == (rows or apart)
