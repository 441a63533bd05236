"""Read the phrases that a bundle's messages may keep: Skep's own, and those of Linux."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Final

from skep.client.bundle.core.linux_errors import LINUX_ERRORS
from skep.client.bundle.core.messages import WordPair, list_word_pairs, split_phrase

_INSTALL_DIR: Final = Path(__file__).parents[3]
_PACKAGES: Final = ("agent", "engine", "manager", "skep")
# The client's wheel lacks the node's source, and has this list instead.
NODE_WORDS_FILE: Final = Path(__file__).with_name("node_words.json")
# Frequent errors of runc, the resolver, TLS, gRPC and Python.
_FOREIGN_PHRASES: Final = (
    "open UDP port {}",  # Skep's own, but put together from two literals
    "runc create failed: unable to start container process: error during container init: exec",
    "executable file not found in $PATH",
    "error mounting {} to rootfs at {}",
    "Errno {} Connect call failed",
    "Cannot connect to host {}",
    "Temporary failure in name resolution",
    "Name or service not known",
    "certificate verify failed: unable to get local issuer certificate has expired",
    "failed to connect to all addresses; last error",
    "Deadline Exceeded",
    "Socket closed",
    "Task exception was never retrieved",
    "unhandled errors in a TaskGroup",
    "NoneType object has no attribute",
    "list index out of range",
    "database is locked",
    "database disk image is malformed",
)


@cache
def read_word_pairs() -> frozenset[WordPair]:
    """Return the pairs of words in this installation's messages, and in Linux's errors."""
    if NODE_WORDS_FILE.exists():
        return frozenset(map(tuple, json.loads(NODE_WORDS_FILE.read_bytes())))
    return frozenset(_iter_word_pairs())


def format_word_pairs() -> str:
    """Return the content of NODE_WORDS_FILE."""
    return json.dumps(sorted(read_word_pairs()), separators=(",", ":"))


def _iter_word_pairs() -> Iterator[WordPair]:
    for phrase in (*_FOREIGN_PHRASES, *LINUX_ERRORS):
        yield from split_phrase(phrase)
    for package in _PACKAGES:
        for directory, subdirectories, names in os.walk(_INSTALL_DIR / package):
            if "__init__.py" not in names:
                subdirectories.clear()  # the dashboard's files
            for name in names:
                if name.endswith(".py"):
                    yield from list_word_pairs(Path(directory, name).read_text("utf-8"))
