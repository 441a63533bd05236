"""Scripts, files and the API of a machine, with a local shell in place of ssh."""

import os
import socket

import pytest

from skep.api.errors import Forbidden, Unauthenticated, Unavailable
from skep.client.machines.core.destination import Destination
from skep.client.machines.facts import read_facts
from skep.client.machines.machine import ScriptFailed, ScriptResult
from skep.client.machines.ssh import SshMachine

_NOISE = 'printf "Welcome"; echo "Authorized use only" >&2'


def open_machine(before="true", after='exec sh -c "$0"'):
    return SshMachine(Destination("node1", "ann"), ["sh", "-c", f"{before}; {after}"])


def test_script_gets_arguments_and_input_unchanged_despite_a_noisy_profile():
    argument = "a 'b'\n\\n %s $HOME ü \\c"
    machine = open_machine(_NOISE)

    result = machine.run(
        'printf %s "$1"; cat; echo oops >&2; exit 3', argument, stdin=b"in", check=False
    )

    assert result == ScriptResult(f"{argument}in", "oops\n", 3)
    assert machine.has_noisy_profile


def test_failed_command_ends_the_script_with_its_message():
    with pytest.raises(ScriptFailed, match=r"^ann@node1: no good$"):
        open_machine(_NOISE).run("echo no good >&2; false; echo unreachable >&2")


@pytest.mark.parametrize("sudo", ["read -r line; [ $line = secret ] &&", ""])
def test_password_reaches_sudo_but_no_command_line_and_no_script(sudo, tmp_path):
    machine = open_machine(f'echo "$0" >{tmp_path}/argv')
    machine.use_sudo(sudo.replace("secret", "sec''ret"), "secret")

    assert machine.run("cat", "token", stdin=b"input").stdout == "input"
    assert not {"secret", "token"} & set((tmp_path / "argv").read_text().split())


def test_files_arrive_whole_in_both_directions(tmp_path):
    content = os.urandom(3 << 20)
    (tmp_path / "source").write_bytes(content)
    machine, remote = open_machine(_NOISE), tmp_path / "new dir/file"

    machine.upload(tmp_path / "source", str(remote), 0o600)
    machine.download(str(remote), tmp_path / "copy")

    assert (tmp_path / "copy").read_bytes() == machine.read_file(str(remote)) == content
    assert remote.stat().st_mode & 0o777 == 0o600
    assert machine.read_file(str(tmp_path / "missing")) is None


def test_interrupted_upload_keeps_the_old_file(tmp_path):
    (tmp_path / "file").write_text("old")
    machine = open_machine(after='head -c 5000 | sh -c "$0"')

    with pytest.raises(ScriptFailed, match="incomplete"):
        machine.write_file(str(tmp_path / "file"), bytes(100_000))

    assert [(f.name, f.read_text()) for f in tmp_path.iterdir()] == [("file", "old")]


def test_lost_connection_is_not_taken_for_the_end_of_the_output(tmp_path):
    machine = open_machine(after='sh -c "$0"; echo Broken pipe >&2; exit 255')

    with pytest.raises(Unavailable, match="lost the connection to ann@node1: Broken pipe"):
        machine.download("/dev/null", tmp_path / "copy")

    assert not (tmp_path / "copy").exists()


def test_script_that_does_not_end_times_out():
    with pytest.raises(Unavailable, match="did not end"):
        open_machine().run("exec tail -f /dev/null", timeout_s=0.2)


@pytest.mark.parametrize(
    ("failure", "kind", "text"),
    [
        ("echo Host key verification failed. >&2; exit 255", Unauthenticated, "host key"),
        ("echo ann is not in the sudoers file. >&2; exit 1", Forbidden, "may not use sudo"),
        ('echo Please login as the user "debian"; exit 142', Unavailable, "user debian"),
    ],
)
def test_refusal_before_the_script_is_explained(failure, kind, text):
    machine = open_machine(failure)
    machine.use_sudo("sudo")

    with pytest.raises(kind, match=text):
        machine.run("true")


def test_facts_of_this_machine_are_readable():
    with socket.create_server(("127.0.0.1", 0)) as server:
        facts = read_facts(open_machine())

        assert server.getsockname()[1] in {port.number for port in facts.ports_in_use}
    assert facts.hostname == socket.gethostname()
