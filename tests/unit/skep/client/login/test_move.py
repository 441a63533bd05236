"""A login moves only to a manager that its CA verifies."""

import ssl
import time

import pytest

from manager.api_port.authorities import sign_server_certificate
from skep.api.errors import Conflict
from skep.client.login.contexts import LoginContext, LoginRecord
from skep.client.login.move import move_login
from skep.client.main import main
from skep.pki.keys import key_to_pem, new_key
from tests.unit.skep.client.login.tls_server import OTHER, OURS, serve

LOGIN = LoginRecord("tcp://127.0.0.1:1", "alice", 1, Fingerprint=OURS.fingerprint)


@pytest.fixture
def context(tmp_path):
    key, context = new_key(), LoginContext(tmp_path, "prod")
    certificate = sign_server_certificate(
        OURS.managers, key.public_key(), "n", ["a"], time.time_ns()
    )
    context.write(LOGIN, key_to_pem(key).decode(), certificate, OURS.managers.certificate.encode())
    return context


def test_login_moves_with_its_certificate_and_its_pin(tmp_path, context):
    files = context.read_credentials(), context.read_ca()

    with serve(OURS.managers, "", verify_mode=ssl.CERT_NONE) as target:
        flags = ["--config", str(tmp_path), "--context", "prod"]
        assert main([*flags, "login", "--move", str(target)]) == 0

    assert context.read_login() == LoginRecord(str(target), "alice", 1, "", OURS.fingerprint)
    assert (context.read_credentials(), context.read_ca()) == files


def test_login_does_not_move_to_another_cluster(tmp_path, context):
    with (
        serve(OTHER.managers, "", verify_mode=ssl.CERT_NONE) as target,
        pytest.raises(Conflict, match="stays at"),
    ):
        move_login(tmp_path, context, LOGIN, target)

    assert context.read_login() == LOGIN


@pytest.mark.parametrize("command", ["status", "login"])
def test_error_for_an_unreachable_manager_says_how_to_move(tmp_path, context, command, capsys):
    with serve(OURS.managers, "") as gone:
        context.write(LoginRecord(str(gone)), *context.read_credentials(), context.read_ca())

    assert main(["--config", str(tmp_path), "--context", "prod", command]) == 1
    assert "skep login --move ADDRESS --context prod" in capsys.readouterr().err
