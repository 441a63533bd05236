"""The table of providers agrees with the installed dns-lexicon."""

from __future__ import annotations

import subprocess
import sys

from manager.gateway.core.dns_providers import PROVIDER_OPTIONS

# The library has no public list. In this process, its deprecated modules would cause warnings.
LIST_PROVIDERS = """
from argparse import ArgumentParser
from lexicon._private.discovery import find_providers, load_provider_module
omitted = {"auto", "ddns", "localzone", "gransy", "oci", "qcloud", "route53", "softlayer"}
for name in {*find_providers()} - omitted:
    parser = ArgumentParser(add_help=False)
    load_provider_module(name).Provider.configure_parser(parser)
    print(name, *(action.dest for action in parser._actions))
"""


def test_table_has_each_provider_with_all_its_options():
    lines = subprocess.check_output([sys.executable, "-c", LIST_PROVIDERS], text=True).splitlines()

    assert lines
    for name, *options in map(str.split, lines):
        assert {*options} <= {*PROVIDER_OPTIONS[name].split()}
