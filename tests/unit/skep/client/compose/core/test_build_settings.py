"""The settings of a build are equal in all stacks and checkouts, and each difference has a name."""

import pytest

from skep.api.types.deploys.stacks import StackDefaults, StackSettings
from skep.client.compose.load import load_stack

BASE = "{context: ., target: release, args: {URL: a}, additional_contexts: {base: 'service:base'}}"


def digest(directory, app="{}", base="{}"):
    directory.mkdir()
    (directory / "compose.yaml").write_text(
        f"services: {{app: {{build: {BASE}}}, base: {{build: base, profiles: [bases]}}}}\n---\n"
        f"services: {{app: {{build: {app}}}, base: {{build: {base}}}}}"
    )
    loaded = load_stack([], None, {}, cwd=directory, fetch_settings=lambda _: StackSettings())
    return loaded.builds[f"{directory.name}_app"].definition.digests


@pytest.mark.parametrize(
    ("overlay", "expected"),
    [
        ({}, set()),
        ({"app": "{no_cache: true, pull: true, dockerfile: Dockerfile, args: [UNSET]}"}, set()),
        ({"app": "{target: debug, args: {URL: b, NEW: ''}}"}, {"target", "args.URL", "args.NEW"}),
        ({"app": "{context: debug, dockerfile: Debug}"}, {"context", "dockerfile"}),
        ({"app": "{labels: {tier: test}, network: host}"}, {"labels.tier", "network"}),
        ({"base": "{args: {DEBUG: '1'}}"}, {"args.DEBUG of base"}),
    ],
)
def test_only_settings_that_shape_the_image_differ(tmp_path, overlay, expected):
    production, staging = digest(tmp_path / "shop"), digest(tmp_path / "staging", **overlay)

    assert {name for name, _ in production.items() ^ staging.items()} == expected


def test_failover_member_has_the_settings_of_its_database(tmp_path):
    (tmp_path / "compose.yaml").write_text(
        "name: shop\nvolumes: {rows: }\nservices:\n  db:\n    build: {args: {VERSION: '17'}}\n"
        "    environment: {POSTGRES_PASSWORD: a}\n    volumes: [rows:/var/lib/postgresql/data]\n"
        "    x-skep: {database: postgres, failover: true}"
    )
    settings = StackSettings(Defaults=StackDefaults.V0_6, IsNew=True)

    loaded = load_stack([], None, {}, cwd=tmp_path, fetch_settings=lambda _: settings)

    assert loaded.builds["shop_db"].member_base
    assert loaded.builds["shop_db"].definition.digests.keys() == {"context", "args.VERSION"}
