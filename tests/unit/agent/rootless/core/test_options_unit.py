"""The systemd user unit."""

from agent.rootless.core.options import render_user_unit


def test_paths_with_spaces_and_specifiers_are_quoted():
    lines = render_user_unit(["/my env/100%/python", "x"], {"PATH": '/a"b'}).splitlines()
    assert 'ExecStart="/my env/100%%/python" "x"' in lines
    assert 'Environment="PATH=/a\\"b"' in lines
