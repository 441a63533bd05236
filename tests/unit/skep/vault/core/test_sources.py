"""A secret's labels for Vault."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.cluster_errors import InvalidSpec
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from skep.vault.core.sources import (
    Mode,
    VaultSource,
    check_vault_driver,
    is_leased,
    is_synced,
    parse_source,
)


def make_spec(labels: dict[str, str], options: dict[str, str] | None = None) -> SecretSpec:
    labels = {f"skep.vault.{name}": value for name, value in labels.items()}
    return SecretSpec(Name="db", Labels=labels, Driver=Driver("vault", options or {}))


def test_secret_is_synced_each_minute_by_default() -> None:
    spec = make_spec({"path": "/secret/data/db"})

    assert parse_source(spec) == VaultSource(path="secret/data/db", interval_s=60)
    assert (is_synced(spec), is_leased(spec)) == (True, False)


def test_driver_options_are_labels_with_or_without_the_prefix() -> None:
    options = {"skep.vault.path": "pki/issue/web", "mode": "Leased", "param.common_name": "web"}
    spec = make_spec({"grace": "0"}, options)

    assert parse_source(spec) == VaultSource(
        path="pki/issue/web", mode=Mode.LEASED, grace_s=0, params={"common_name": "web"}
    )
    assert (is_synced(spec), is_leased(spec)) == (False, True)


def test_labels_need_the_driver() -> None:
    assert parse_source(SecretSpec(Name="db")) is None
    with pytest.raises(InvalidSpec, match="it needs --driver vault"):
        check_vault_driver(SecretSpec(Name="db", Labels={"skep.vault.path": "a/b"}), {})


@pytest.mark.parametrize(
    ("labels", "options", "advice"),
    [
        ({"path": ""}, {}, "needs the label skep.vault.path"),
        ({"path": "secret"}, {}, "such as secret/data/shop/db"),
        ({"path": "secret/../sys/raw"}, {}, "write a path"),
        ({"path": "secret//db"}, {}, "write a path"),
        ({"path": "secret/db?list=true"}, {}, "the only query is"),
        ({"path": "secret/db/"}, {}, "is a folder"),
        ({"path": "auth/token/lookup-self?version=1"}, {}, "own token"),
        ({"path": "/v1/secret/db"}, {}, "without /v1"),
        ({"path": "admin/auth/token/lookup-self"}, {}, "own token"),
        ({"mode": "copied"}, {}, "write synced or leased"),
        ({"interval": "500ms"}, {}, "from 1s to 30d"),
        ({"interval": "often"}, {}, "from 1s to 30d"),
        ({"path": "a/b?version=1", "mode": "leased", "param.a": "b"}, {}, "a write"),
        ({"param.ttl": "1h"}, {}, "needs skep.vault.mode=leased"),
        ({"path": "secret/{{.Service.Name}}"}, {}, "placeholders need skep.vault.mode=leased"),
        ({"param.": "1h", "mode": "leased"}, {}, "names such as common_name"),
        ({"template": "{{.a"}, {}, "label skep.vault.template: template"),
        ({"template": "{{.a}}", "field": "a"}, {}, "remove one"),
        ({}, {"feild": "a"}, 'no option "feild"'),
        ({}, {"path": "other/path"}, "another value"),
    ],
)
def test_invalid_labels_are_refused(labels: dict, options: dict, advice: str) -> None:
    with pytest.raises(InvalidSpec, match=advice):
        parse_source(make_spec({"path": "secret/db", **labels}, options))


@given(st.text("a./?#%\\\n é", max_size=12))
def test_accepted_path_stays_below_the_api(path: str) -> None:
    with suppress(InvalidSpec):
        segments = parse_source(make_spec({"path": path})).path.split("/")

        assert {"", ".", ".."}.isdisjoint(segments)
