"""The table of providers agrees with the installed dns-lexicon."""

from __future__ import annotations

from argparse import ArgumentParser

# The library has no public list of its providers.
from lexicon._private.discovery import find_providers, load_provider_module

from manager.gateway.core.dns_providers import PROVIDER_OPTIONS

OMITTED = {"auto", "ddns", "localzone", "gransy", "oci", "qcloud", "route53", "softlayer"}


def test_table_has_each_provider_with_all_its_options():
    for name in find_providers().keys() - OMITTED:
        parser = ArgumentParser(add_help=False)
        load_provider_module(name).Provider.configure_parser(parser)

        assert {action.dest for action in parser._actions} <= {*PROVIDER_OPTIONS[name].split()}
