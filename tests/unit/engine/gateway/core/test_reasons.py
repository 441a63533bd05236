"""The table of reasons covers the proxy's rules."""

import re

from engine.gateway.core.haproxy.config import HostCapabilities, render_static_files
from engine.gateway.core.reasons import REASONS


def test_every_reason_in_the_rules_has_a_sentence():
    files, _ = render_static_files(HostCapabilities(threads=1, has_ipv6=False), 1)
    text = "\n".join(files.values())

    words = {
        *re.findall(r"set-var\(txn\.reason\) +str\(([^)]*)\)", text),
        *re.findall(r"str\(([^)]*)\),set-var\(txn\.reason\)", text),
    }

    assert "unknown-host" in words
    assert words - REASONS.keys() == set()
