"""A bundle's file appears only if there is a bundle."""

import pytest

from skep.client.main import main
from tests.unit.skep.client.commands.scripted_daemon import run_scripted


def test_refusal_keeps_the_earlier_file(tmp_path, capsys):
    (path := tmp_path / "report").write_text("earlier")

    code = run_scripted([(403, {"message": "permission denied"})], "doctor", f"--bundle={path}")

    assert (code, list(tmp_path.iterdir()), path.read_text()) == (1, [path], "earlier")
    assert "permission denied" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "reason"),
    [(".", "not a regular file"), ("a/b", "No such file or directory"), ("b", "absent.sock")],
)
def test_failure_leaves_nothing(tmp_path, capsys, name, reason):
    code = main(["doctor", f"--bundle={tmp_path / name}", f"--host=unix://{tmp_path}/absent.sock"])

    assert (code, list(tmp_path.iterdir())) == (1, [])
    assert reason in capsys.readouterr().err
