"""Write a bundle to its file, which appears only once it is complete."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from skep.api.errors import InvalidArgument, SkepError
from skep.client.bundle.archive import BundleArchive
from skep.client.bundle.collect import BundleCollector
from skep.client.bundle.core.messages import MessageFilter
from skep.client.bundle.core.sanitize import Sanitizer
from skep.client.bundle.vocabulary import read_word_pairs
from skep.client.connection.api_client import ApiClient


def write_bundle(api: ApiClient, path: Path) -> BundleArchive:
    """Collect a bundle, and write it with the mode 0600. Errors: SkepError."""
    try:
        if path.is_symlink() or (path.exists() and not path.is_file()):
            raise InvalidArgument(f"{path} is not a regular file: give the name of a new file")
        descriptor, temporary = tempfile.mkstemp(prefix=".skep-bundle-", dir=path.parent)
        try:
            with open(descriptor, "wb") as file:
                archive = BundleArchive(file, Sanitizer(MessageFilter(read_word_pairs())))
                try:
                    BundleCollector(api, archive).collect()
                finally:
                    archive.finish()
                file.flush()
                os.fsync(descriptor)
            os.replace(temporary, path)
        finally:
            Path(temporary).unlink(missing_ok=True)
    except OSError as error:
        raise SkepError(f"cannot write {path}: {error.strerror}") from error
    return archive
