"""A login sends a credential only to a manager whose CA the user has vouched for."""

from __future__ import annotations

import io

import pytest

from skep.api.errors import InvalidArgument, SkepError
from skep.client.connection.pinning import FingerprintMismatch, parse_fingerprint
from skep.client.connection.token import WORKER_CA_HEADER
from skep.client.connection.transport import UnverifiedServer
from skep.client.login.trust import KnownTrust, approve, connect_to_manager
from tests.unit.skep.client.login.tls_server import OTHER, OURS, serve

OLD_TOKEN = "skep_once_" + "0" * 64
TOKEN = f"{OLD_TOKEN}_{OURS.fingerprint}"
by_token_or_flag = pytest.mark.parametrize(
    ("token", "fingerprint"), [(TOKEN, ""), ("", OURS.fingerprint)], ids=["token", "flag"]
)


class Terminal(io.StringIO):
    """Input that a user types."""

    def isatty(self):
        return True


def verify(signer, offered, token, name="127.0.0.1", **trust):
    with serve(signer, offered, name) as endpoint:
        connection = connect_to_manager(endpoint, KnownTrust(**trust))
        connection.api.close()
    approve(connection, KnownTrust(**trust), token)
    return connection.ca.decode()


def write_ca(tmp_path, pem):
    (tmp_path / "ca.pem").write_text(pem)
    return tmp_path / "ca.pem"


@by_token_or_flag
def test_fingerprint_pins_the_ca(token, fingerprint):
    ca = OURS.managers.certificate

    assert verify(OURS.managers, ca, token, fingerprint=fingerprint) == ca


@by_token_or_flag
@pytest.mark.parametrize(
    "offered",
    [
        "",
        "no certificate",
        OURS.managers.certificate,
        OURS.workers.certificate,
        OURS.managers.certificate + OURS.workers.certificate,
    ],
    ids=["none", "garbage", "managers", "workers", "both"],
)
def test_worker_is_refused_whichever_ca_it_offers(offered, token, fingerprint):
    with pytest.raises(SkepError, match=r"cannot verify|does not match"):
        verify(OURS.workers, offered, token, fingerprint=fingerprint)


@pytest.mark.parametrize("offered", ["", OTHER.managers.certificate], ids=["none", "replaced"])
def test_new_token_overrules_a_pinned_ca_that_was_replaced(tmp_path, offered):
    pinned = write_ca(tmp_path, OTHER.managers.certificate)

    with pytest.raises((FingerprintMismatch, UnverifiedServer)):
        verify(OTHER.managers, offered, TOKEN, ca_file=pinned, is_pinned=True)


def test_renewal_keeps_the_pinned_ca_and_does_not_ask_about_another(tmp_path, monkeypatch):
    monkeypatch.setattr("sys.stdin", Terminal("yes\n"))
    trust = {"ca_file": write_ca(tmp_path, OURS.managers.certificate), "is_pinned": True}

    verify(OURS.managers, OURS.managers.certificate, "", **trust)
    with pytest.raises(FingerprintMismatch, match="the earlier login"):
        verify(OTHER.managers, OTHER.managers.certificate, "", **trust)


@pytest.mark.parametrize("offered", ["", OURS.managers.certificate], ids=["none", "copied"])
def test_system_ca_does_not_replace_a_pinned_ca(tmp_path, monkeypatch, offered):
    (tmp_path / "system.pem").write_text(OTHER.managers.certificate)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))
    pinned = write_ca(tmp_path, OURS.managers.certificate)

    with pytest.raises(UnverifiedServer):
        verify(OTHER.managers, offered, "", ca_file=pinned, is_pinned=True)


def test_unknown_ca_is_shown_and_needs_a_yes(monkeypatch, capsys):
    monkeypatch.setattr("sys.stdin", Terminal("\ny\n"))

    with pytest.raises(SkepError, match="not trusted"):
        verify(OURS.managers, OURS.managers.certificate, OLD_TOKEN)
    verify(OURS.managers, OURS.managers.certificate, OLD_TOKEN)

    assert OURS.fingerprint in capsys.readouterr().err


def test_unknown_ca_is_an_error_without_a_terminal(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.StringIO("y\n"))

    with pytest.raises(SkepError, match="--ca-fingerprint"):
        verify(OURS.managers, OURS.managers.certificate, OLD_TOKEN)


@pytest.mark.parametrize("offered", ["", OURS.managers.certificate], ids=["own", "proxy"])
def test_server_with_its_own_certificate_is_verified_by_the_known_ca(tmp_path, offered):
    ca = OTHER.managers.certificate

    assert verify(OTHER.managers, offered, TOKEN, ca_file=write_ca(tmp_path, ca)) == ca


def test_ca_file_of_a_worker_context_verifies_no_login(tmp_path):
    file = write_ca(tmp_path, WORKER_CA_HEADER.decode() + OURS.workers.certificate)

    with pytest.raises(InvalidArgument, match="also trusts workers"):
        verify(OURS.workers, "", TOKEN, ca_file=file)


def test_missing_name_comes_with_the_command_that_adds_it():
    with pytest.raises(UnverifiedServer, match=r"skep cluster tls --name 127\.0\.0\.1"):
        verify(OURS.managers, OURS.managers.certificate, TOKEN, name="node1")


def test_fingerprint_may_be_written_as_browsers_show_it():
    assert parse_fingerprint("SHA256:" + ":".join(["AB"] * 32) + "\n") == "ab" * 32
    with pytest.raises(InvalidArgument, match="64 hexadecimal digits"):
        parse_fingerprint("")
