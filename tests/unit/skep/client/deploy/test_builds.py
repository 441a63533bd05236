"""Builds against managers of an older release, or at an older level."""

from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from skep.api.types.deploys.stack_builds import DeployedBuild, PlannedBuild
from skep.api.types.deploys.stacks import StackDefaults
from skep.client.connection.api_client import ApiClient
from skep.client.core.endpoint import parse_endpoint
from skep.client.deploy.builds import plan_builds
from skep.client.deploy.images import ImageLookup
from skep.client.deploy.options import ImageOptions
from tests.unit.skep.client.commands.scripted_daemon import run_scripted
from tests.unit.skep.client.compose.conftest import Folder

NOT_FOUND = 404, {"message": "page not found"}


def test_older_manager_is_named_as_the_reason(tmp_path, monkeypatch, capsys):
    (tmp_path / "compose.yaml").write_text("name: shop\nservices: {web: {build: .}}")
    (tmp_path / "Dockerfile").write_text("FROM scratch")
    monkeypatch.chdir(tmp_path)

    assert run_scripted([NOT_FOUND, (200, {}), (200, {}), NOT_FOUND], "stack", "deploy") == 1

    assert "shop_web has `build`, which needs Skep 0.4.0" in capsys.readouterr().err


@pytest.fixture
def folder(tmp_path):
    return Folder(tmp_path)


@pytest.fixture
def plan(folder, scripted_daemon):
    """Return a function that plans the builds of a stack with the defaults 0.4.0, at a level."""

    def plan(level, services, records=None):
        loaded = folder.load_new(services)
        image = DeployedBuild(
            Digest=f"sha256:{'a' * 64}", Label="", Platforms=[], Records=records or {}
        )
        planned = PlannedBuild(
            Source="s",
            Platforms=[],
            Deployed={"shop_app": image},
            HasBases=True,
            AcceptsRecords=True,
        )
        scripted_daemon.responses = {
            "/cluster/compatibility": {"Level": level},
            "/stacks/shop/builds/plan": msgspec.to_builtins([planned] * len(loaded.builds)),
        }
        args = ImageOptions(docker_config_dir=Path(), build=True)
        with closing(ApiClient(parse_endpoint(scripted_daemon.url))) as api:
            lookup = ImageLookup(api, {})
            return plan_builds(api, args, loaded.spec, loaded.builds, lookup, StackDefaults.V0_4)

    return plan


@pytest.mark.parametrize(("level", "is_linked"), [("0.4.0", False), ("0.5.0", True)])
def test_name_of_an_image_links_builds_only_from_its_level(plan, folder, capsys, level, is_linked):
    folder.write("app/Dockerfile", "FROM nginx")
    folder.write("proxy/Dockerfile", "FROM busybox")

    builds = plan(level, "services: {app: {build: app}, proxy: {build: proxy, image: nginx}}")

    (app,) = (build.group for build in builds.pending if build.name == "shop-app")
    assert (bool(app.bases), bool(app.rivals)) == (is_linked, is_linked)
    assert ("uses nginx, but does not wait" in capsys.readouterr().err) is not is_linked


def test_service_context_links_builds_at_an_older_level(plan, folder):
    folder.write("app/Dockerfile", "FROM base")
    folder.write("base/Dockerfile", "FROM busybox")
    app = "{build: {context: app, additional_contexts: {base: 'service:base'}}}"

    builds = plan("0.4.0", f"services: {{app: {app}, base: {{build: base}}}}")

    assert [build.name for build in builds.pending] == ["shop-base", "shop-app"]


@pytest.mark.parametrize(
    ("level", "records", "label"),
    [
        ("0.4.0", {}, None),
        ("0.4.0", {"skep.built-database": "postgres"}, "postgres"),
        ("0.5.0", {}, "postgres"),
    ],
)
def test_older_level_labels_no_further_built_database(plan, folder, level, records, label):
    folder.write("Dockerfile", "FROM postgres:17")

    (service,) = plan(level, "services: {app: {build: .}}", records).list_services()

    assert service.Labels.get("skep.built-database") == label


@pytest.mark.parametrize(("level", "sent"), [("0.4.0", {b"dev.pem"}), ("0.5.0", set())])
def test_older_level_sends_the_file_of_an_overridden_secret(plan, folder, capsys, level, sent):
    for name in ("dev.pem", "live.pem"):
        folder.write(name, "key")
    folder.write("Dockerfile", "FROM busybox\nCOPY . .")
    folder.write("compose.override.yaml", "secrets: {key: {file: live.pem}}")
    services = "services: {app: {build: ., secrets: [key]}}\nsecrets: {key: {file: dev.pem}}"

    (build,) = plan(level, services).pending

    (context,) = build.source.contexts
    assert {entry.Path for entry in context.Entries if entry.Path.endswith(b".pem")} == sent
    assert ("dev.pem may hold credentials" in capsys.readouterr().err) is bool(sent)
