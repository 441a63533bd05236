"""Builds against managers of an older release."""

from tests.unit.skep.client.commands.scripted_daemon import run_scripted

NOT_FOUND = 404, {"message": "page not found"}


def test_older_manager_is_named_as_the_reason(tmp_path, monkeypatch, capsys):
    (tmp_path / "compose.yaml").write_text("name: shop\nservices: {web: {build: .}}")
    (tmp_path / "Dockerfile").write_text("FROM scratch")
    monkeypatch.chdir(tmp_path)

    assert run_scripted([NOT_FOUND, (200, {}), (200, {}), NOT_FOUND], "stack", "deploy") == 1

    assert "shop_web has `build`, which needs Skep 0.4.0" in capsys.readouterr().err
