"""Each key that the loader supports, and each label, is classified as inside or outside."""

import inspect
from collections.abc import Mapping

from skep.api.labels.row import PREFIX
from skep.client.compose.core import support
from skep.client.compose.core.label_blocks import LABEL_PATHS, list_block_keys
from skep.client.compose.core.readers import LABEL_BLOCK
from skep.client.compose.core.schema import read_document
from skep.client.compose.environments.core.classification import ANY_KEY, KEYS, LABELS

_WITHOUT_EFFECT = ("ignored.", "refused.", support.read_ignored_silently.__name__)
# These become other keys before an environment is checked, or describe the file itself.
_CONSUMED = {LABEL_BLOCK, "version", "name", "include"}


def iter_functions(reader, seen):
    """Yield a reader, and the functions that it calls for the same value or for its items."""
    if inspect.isfunction(reader) and reader not in seen and ".compose." in reader.__module__:
        seen.add(reader)
        yield reader
        if not reader.__qualname__.startswith("section_of."):
            variables = inspect.getclosurevars(reader)
            for value in (*variables.nonlocals.values(), *variables.globals.values()):
                yield from iter_functions(value, seen)


def map_keys(reader):
    """Return the reader of each key that has an effect, in a section or in a list of sections."""
    sections = (
        f for f in iter_functions(reader, set()) if f.__qualname__.startswith("section_of.")
    )
    return {
        key: read
        for section in sections
        for key, read in inspect.getclosurevars(section).nonlocals["keys"].items()
        if not has_no_effect(read)
    }


def has_no_effect(reader):
    if reader.__qualname__.startswith("compose_only."):
        reader = inspect.getclosurevars(reader).nonlocals["read"]
    return reader.__qualname__.startswith(_WITHOUT_EFFECT)


def iter_unclassified(reader, table, path):
    table = table.get(ANY_KEY, table)
    for key, read in map_keys(reader).items():
        if key not in table and key != LABEL_BLOCK:
            yield f"{path}.{key}"
        elif isinstance(table.get(key), Mapping):
            yield from iter_unclassified(read, table[key], f"{path}.{key}")


def test_each_key_is_classified():
    readers = map_keys(read_document)

    assert readers.keys() - _CONSUMED == KEYS.keys()
    assert [
        key for kind in KEYS for key in iter_unclassified(readers[kind], KEYS[kind], kind)
    ] == []


def test_unclassified_key_is_found_at_any_depth():
    service = KEYS["services"]
    table = {**service, "volumes": {**service["volumes"], "volume": {"nocopy": None}}}
    del table["dns"]

    found = iter_unclassified(map_keys(read_document)["services"], table, "")

    assert set(found) == {".dns", ".volumes.volume.subpath", ".volumes.volume.labels"}


def test_each_label_of_a_compose_file_is_classified():
    labels = filter(None, (row for kind in LABEL_PATHS for row in list_block_keys(kind).values()))

    assert {label.name.removeprefix(PREFIX) for label in labels} == LABELS.keys()
