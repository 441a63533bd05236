"""A marker in any field or label is hidden, unless that is listed as public."""

import pytest
from msgspec import inspect

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.registry import LABELS
from skep.api.private_texts import hide_changes, hide_quotes, is_public, list_private_texts
from skep.api.types.deploys.stacks import FieldChange, StackChange
from skep.api.types.services import ServiceSpec

MARKER = "Marker 4711, s3cret!"
CONTAINER = "TaskTemplate.ContainerSpec"
LABEL_MAPS = ("Labels", f"{CONTAINER}.Labels", f"{CONTAINER}.Mounts[0].VolumeOptions.Labels")
FREE_TEXTS = ("Env", "Args", "Command", "Test", "Options", "DriverOpts", "Labels", "Sysctls", "env")


def iter_leaves(node, path=""):
    """Yield the path and the type of each value of a spec, as a plan has them."""
    match node:
        case inspect.Metadata():
            yield from iter_leaves(node.type, path)
        case inspect.UnionType():
            yield from (leaf for member in node.types for leaf in iter_leaves(member, path))
        case inspect.StructType():
            for field in node.fields:
                yield from iter_leaves(field.type, f"{path}.{field.encode_name}".lstrip("."))
        case inspect.CollectionType(item_type=inspect.StructType()):
            yield from iter_leaves(node.item_type, f"{path}[0]")
        case inspect.DictType():
            yield f"{path}.Image", node  # a user's key may look like a public field
        case _ if not isinstance(node, inspect.NoneType):
            yield path, node


LEAVES = dict(iter_leaves(inspect.type_info(ServiceSpec)))


def hide(path, old, new):
    change = StackChange(Kind="", Name="", Action="update", Fields=[FieldChange(path, old, new)])
    [field] = hide_changes([change])[0].Fields
    return field.Old, field.New


def test_free_text_of_a_spec_is_private():
    paths = [path for path in LEAVES if {*path.split(".")} & {*FREE_TEXTS}]

    assert {name for path in paths for name in path.split(".")} >= {*FREE_TEXTS}
    assert {hide(path, MARKER, None) for path in paths} == {("(hidden)", None)}


def test_numbers_and_switches_of_a_spec_are_public():
    types = inspect.IntType, inspect.FloatType, inspect.BoolType
    paths = [path for path, node in LEAVES.items() if isinstance(node, types)]

    assert [path for path in paths if not is_public(path, "1")] == []


@pytest.mark.parametrize(
    "path", [f"{CONTAINER}.Later", f"{CONTAINER}.Env.Image", "Labels.skep.later", "Labels.team"]
)
def test_unknown_field_or_label_is_private(path):
    assert hide(path, "1", "2") == ("(hidden)", "(hidden)")


@pytest.mark.parametrize("prefix", LABEL_MAPS)
def test_only_names_and_schedules_that_managers_check_later_show_any_text(prefix):
    labels = [row.name for row in LABELS.values() if not row.is_internal]

    shown = {name.removeprefix("skep.") for name in labels if is_public(f"{prefix}.{name}", MARKER)}

    assert shown == {
        *("built-from", "built-database", "built-files", "built-on", "from-image", "rollout.smoke"),
        *("schedule", "backup.schedule", "backup.trial", "backup.check", "backup.cluster"),
        *("schedule.timezone", "backup.timezone", "generate.timezone"),
    }


def test_error_does_not_quote_a_private_label():
    def describe_error(label):
        with pytest.raises(InvalidSpec) as error:
            label.parse_text(f"{MARKER}\0")
        return error.value.message

    private = [row for row in LABELS.values() if not row.has_public_values]
    strict = [row for row in private if not row.accepts(f"{MARKER}\0")]

    assert strict
    assert [row.name for row in strict if "4711" in describe_error(row)] == []


@pytest.mark.parametrize(
    ("path", "text", "is_shown"),
    [
        (f"{CONTAINER}.Image", "app:42", True),
        ("Labels.com.docker.stack.image", "app:42", True),
        ("Labels.skep.http.host", "shop.test", True),
        ("Labels.skep.http.certificate", "acme", True),
        (f"{LABEL_MAPS[2]}.skep.backup.schedule", "@hourly", True),
        (f"{LABEL_MAPS[2]}.skep.backup.dump", "@hourly", False),
        ("Labels.skep.http.certificate", "key", False),
        ("Labels.skep.http.response-header.X-Key", "key", False),
        (f"{CONTAINER}.Mounts[0].Source", "sftp://shop:key@host", False),
    ],
)
def test_value_is_shown_by_its_field_and_its_form(path, text, is_shown):
    assert hide(path, None, text) == (None, text if is_shown else "(hidden)")


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("exec: sesame-4711: not found", "exec: (hidden): not found"),
        ("bad key barley42", "bad key (hidden)"),
        ("cannot reach https://logs.test/push/0815ab...", "cannot reach (hidden)..."),
        ("error in shop_database, at pg://a:b@c", "error in shop_database, at pg://(hidden)@c"),
    ],
)
def test_message_loses_private_values_but_not_its_words_or_names(message, expected):
    values = {
        f"{CONTAINER}.Args": '["sesame-4711","--key=barley42"]',
        f"{CONTAINER}.Env.LEVEL": "error",
        f"{CONTAINER}.Env.HOST": "shop_database",
        f"{CONTAINER}.Env.BROKEN": '["',
        "TaskTemplate.LogDriver.Options.url": "https://logs.test/push/0815abcdef",
        "Name": "shop_database",
    }
    texts = list_private_texts(FieldChange(path, None, text) for path, text in values.items())

    assert hide_quotes(message, texts) == expected
