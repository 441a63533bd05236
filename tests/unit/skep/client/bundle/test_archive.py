"""The archive is limited in size, and a node cannot choose its paths."""

import io
import json
import tarfile

from skep.client.bundle.archive import BundleArchive, to_file_name
from skep.client.bundle.core.messages import MessageFilter
from skep.client.bundle.core.sanitize import Sanitizer
from skep.client.bundle.vocabulary import read_word_pairs


def test_file_beyond_the_limit_is_named_in_the_index():
    file = io.BytesIO()
    archive = BundleArchive(file, Sanitizer(MessageFilter(read_word_pairs())), max_bytes=10)

    archive.add_listing("large.txt", ["a" * 10])
    archive.add_listing("small.txt", ["a"])
    archive.finish()

    with tarfile.open(fileobj=io.BytesIO(file.getvalue())) as tar:
        index = json.load(tar.extractfile("skep-bundle/index.json"))
    assert index["Files"] == {"small.txt": 2}
    assert index["Missing"] == [
        {"Part": "large.txt", "Reason": "the bundle has reached its size limit"}
    ]


def test_name_is_one_segment_of_a_path():
    assert [*map(to_file_name, ("node-1.a", "../b", "..", ""))] == ["node-1.a", "_._b", "_.", "_"]
