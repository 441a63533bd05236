"""The place of the counting rules among the others."""

import re

from engine.gateway.core.haproxy.config import CONFIG, HostCapabilities, render_static_files
from engine.gateway.core.haproxy.counting import render_response_rules


def test_no_other_rule_is_skipped_after_a_counted_response():
    files, _ = render_static_files(HostCapabilities(threads=1, has_ipv6=False), 1)
    own_rules = re.sub(r"\\\n +", "", render_response_rules())

    for frontend in files[CONFIG].split("\nfrontend ")[1:]:
        _, found, rest = frontend.partition(own_rules)
        assert found
        assert "http-after-response" not in rest
