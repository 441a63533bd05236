"""`skep check` names an HAProxy that is too old for the HTTP gateway."""

import os

from client.main import main


def test_old_haproxy_is_named(tmp_path, monkeypatch, capsys):
    program = tmp_path / "haproxy"
    program.write_text("#!/bin/sh\necho HA-Proxy version 2.2.9\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    main(["check"])

    assert f"needs HAProxy 2.6 or newer, but {program} has version 2.2" in capsys.readouterr().out
