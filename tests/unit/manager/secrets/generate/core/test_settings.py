"""The labels and driver options of a generated secret."""

from __future__ import annotations

import re
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.secrets.generate.core.settings import (
    ValueSpec,
    check_generated_secret,
    check_has_driver,
    parse_settings,
)
from manager.upgrades.core.features import WriteRequest, find_missing_feature
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.secrets import ValueFormat
from skep.api.types.configs import ConfigSpec
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from skep.process.times import from_api_time, to_api_time


def _spec(labels: dict[str, str] | None = None, **options: str) -> SecretSpec:
    return SecretSpec(Name="key", Labels=labels or {}, Driver=Driver("generate", options))


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (_spec(), ValueSpec(ValueFormat.PASSWORD, 32)),
        (_spec({"skep.generate": ""}), ValueSpec(ValueFormat.PASSWORD, 32)),
        (_spec({"skep.generate": '"Hex"'}, length=" 16"), ValueSpec(ValueFormat.HEX, 16)),
        (_spec(**{"skep.generate": "uuid"}), ValueSpec(ValueFormat.UUID)),
    ],
)
def test_labels_and_options_choose_the_value(spec: SecretSpec, expected: ValueSpec) -> None:
    assert parse_settings(spec).value == expected


@pytest.mark.parametrize(
    ("options", "due"),
    [
        ({}, "0001-01-01T00:00:00Z"),
        ({"renew": "never"}, "0001-01-01T00:00:00Z"),
        ({"renew": "2w"}, "2030-01-15T03:00:00Z"),
        ({"renew": "30d"}, "2030-01-31T03:00:00Z"),
        ({"renew": "1 day 2 hours 3 min"}, "2030-01-02T05:03:00Z"),
        ({"renew": "0 3 * * *"}, "2030-01-02T03:00:00Z"),
        ({"renew": "@monthly", "timezone": "europe/berlin"}, "2030-01-31T23:00:00Z"),
        ({"renew": "* * * * * *"}, "2030-01-01T03:00:05Z"),
    ],
)
def test_renewal_is_due_after_the_interval_or_at_the_next_cron_time(options, due) -> None:
    since_ns = from_api_time("2030-01-01T03:00:00Z")

    assert to_api_time(parse_settings(_spec(**options)).compute_due_ns(since_ns)) == due


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        (_spec(format="true"), "write password, hex, base64, base64url, uuid or bytes"),
        (_spec(length="15"), "from 16 to 4096"),
        (_spec(length="4097"), "from 16 to 4096"),
        (_spec(length="9" * 5000), "from 16 to 4096"),
        (_spec(format="uuid", length="36"), "a UUID has a fixed length"),
        (_spec(renew="4s"), "5s or more"),
        (_spec(renew="30"), "5s or more"),
        (_spec(renew="0 3 31 2 *"), "label skep.generate.renew"),
        (_spec(renew="1d", timezone="UTC"), "needs a cron expression"),
        (_spec(renew="@daily", timezone="Mars"), "no time zone 'Mars'"),
        (_spec(size="32"), "no option 'size': its options are format, length, renew, timezone"),
        (_spec({"skep.generate": "hex"}, format="uuid"), "another value"),
        (
            SecretSpec(Driver=Driver("generate"), Templating=Driver("golang")),
            "cannot be a template",
        ),
    ],
)
def test_invalid_settings_are_refused(spec: SecretSpec, message: str) -> None:
    with pytest.raises(InvalidSpec, match=re.escape(message)):
        check_generated_secret(spec)


@pytest.mark.parametrize("spec_type", [SecretSpec, ConfigSpec])
def test_label_without_the_driver_is_refused_unless_it_is_stored_already(spec_type) -> None:
    spec = spec_type(Labels={"skep.generate": "hex"}, Data=b"x")

    with pytest.raises(InvalidSpec, match="use --driver generate"):
        check_has_driver(spec, {})
    check_has_driver(spec, spec.Labels)


@given(
    st.dictionaries(
        st.sampled_from(["format", "length", "renew", "timezone"]),
        st.text(max_size=20) | st.text("0123456789*/ d,-@", max_size=20),
    )
)
def test_any_options_are_parsed_or_refused(options: dict[str, str]) -> None:
    with suppress(InvalidSpec):
        assert parse_settings(_spec(**options)).compute_due_ns(10**18) >= 0


def test_driver_without_labels_needs_all_managers_upgraded() -> None:
    feature = find_missing_feature(WriteRequest("/secrets/create", _spec()), 2)

    assert feature.name == "generated secrets"
