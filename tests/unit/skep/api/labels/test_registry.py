"""The table of labels is complete, and is the only place that names them."""

import ast
import pkgutil
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

import skep
from skep.api.labels import table
from skep.api.labels.registry import LABELS, find_label
from skep.api.labels.row import Label

ROOT = Path(skep.__file__).parents[1]
FAMILIES = "|".join({re.escape(name.split(".")[1]) for name in LABELS})
NAME = re.compile(rf"(?<![\w./-])skep\.(?:{FAMILIES})(?:\.[\w-]+)*(?![\w-])")
# A systemd unit, and Python packages.
NO_LABELS = re.compile(r"skep\.socket|skep\.vault\.(client|core.*)")


@pytest.fixture(scope="module")
def mentions():
    """Return (path, string, name) for each name of a label in a string outside the table."""
    sources = {
        path.relative_to(ROOT): path.read_text()
        for package in ("agent", "engine", "manager", "skep")
        for path in (ROOT / package).rglob("*.py")
        if not path.is_relative_to(ROOT / "skep/api/labels/table")
    }
    return [
        (str(path), node.value, name)
        for path, source in sources.items()
        if NAME.search(source)
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
        for name in NAME.findall(node.value)
        if not NO_LABELS.fullmatch(name)
    ]


def test_no_two_rows_have_the_same_name():
    """The registry would keep only one of them."""
    modules = pkgutil.iter_modules(table.__path__, f"{table.__name__}.")
    values = [x for module in modules for x in vars(import_module(module.name)).values()]

    assert [x.name for x in values if isinstance(x, Label) and LABELS.get(x.name) is not x] == []


def test_only_the_table_spells_the_key_of_a_label(mentions):
    assert [(path, text) for path, text, name in mentions if text.rstrip(".") == name] == []


def test_messages_and_docstrings_name_only_existing_labels(mentions):
    unknown = [
        (path, name)
        for path, _, name in mentions
        if not find_label(name) and not any(known.startswith(name) for known in LABELS)
    ]

    assert unknown == []


@pytest.mark.parametrize("label", LABELS.values(), ids=str)
def test_default_and_suggested_words_are_valid_as_written(label):
    for text in filter(None, (label.default, *label.type.words)):
        assert label.find({label.name: text}) == label.type.parse(text)
        assert label.normalize(text) == text


@pytest.mark.parametrize(
    "label", [label for label in LABELS.values() if label.type.kind == "switch"], ids=str
)
def test_switches_accept_the_same_words(label):
    def read(text):
        return label.find({label.name: label.normalize(text)})

    assert {read(text) for text in ("true", "Auto", "ON", "yes", "1", '"enabled"')} == {True}
    assert {read(text) for text in ("false", "Off", "NO", "0", "never", '"manual"')} == {False}
    assert read("maybe") is None


def test_table_imports_nothing_that_the_client_lacks():
    code = (
        "import sys; before = set(sys.modules); import skep.api.labels.registry;"
        "new = {name.partition('.')[0] for name in sys.modules.keys() - before};"
        "print(*sorted(new - sys.stdlib_module_names - {'typing_extensions'}))"
    )

    output = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True)

    assert output.split() == ["msgspec", "skep"]
