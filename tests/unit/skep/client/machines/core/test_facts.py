"""Parsing of a machine's facts."""

import pytest

from skep.api.errors import SkepError
from skep.client.machines.core.facts import Address, Port, parse_facts

_OUTPUT = """\
=== values
hostname node1
system debian13
system_name Debian GNU/Linux 13 (trixie)
architecture arm64
boot_id 1234
free_kib 2048
docker_group ann,bob
systemd
module_index
=== modules
overlay
=== packages
installed skep 0.4.0~debian13
half-configured haproxy 3.0
not-installed restic
=== programs
apt-get /usr/bin/apt-get
=== fib_trie
           |-- 10.0.0.5
              /32 host LOCAL
--
           |-- 127.0.0.0
              /8 host LOCAL
           |-- 127.0.0.1
              /32 host LOCAL
--
           |-- 203.0.113.7
              /32 host LOCAL
--
           |-- 10.0.0.5
              /32 host LOCAL
=== routes
Iface	Destination	Gateway 	Flags	RefCnt	Use	Metric	Mask		MTU	Window	IRTT
eth0	00000000	01011FAC	0003	0	0	0	00000000	0	0	0
ens10	0000000A	00000000	0001	0	0	0	00FFFFFF	0	0	0
*	000000FB	00000000	0201	0	0	0	0000F0FF	0	0	0
=== tcp
00000000:0016 0A
00000000:0050 07
=== udp
00000000000000000000000000000000:12B5 07
=== clock
1100
"""


def test_addresses_get_their_interfaces_even_without_a_subnet():
    assert parse_facts(_OUTPUT, 0).addresses == (
        Address("10.0.0.5", "ens10"),
        Address("203.0.113.7", "eth0", has_default_route=True),
    )


def test_only_complete_packages_and_listening_ports_count():
    facts = parse_facts(_OUTPUT, 1000)

    assert (facts.packages, facts.skep_version) == ({"skep": "0.4.0~debian13"}, "0.4.0")
    assert facts.ports_in_use == {Port(22), Port(4789, "udp")}
    assert (facts.clock_offset_s, facts.free_bytes) == (100, 2 << 20)
    assert (facts.kernel_modules, facts.docker_group) == ({"overlay"}, ("ann", "bob"))


def test_truncated_output_is_an_error():
    with pytest.raises(SkepError, match="cannot read the machine's facts"):
        parse_facts(_OUTPUT[:300], 0)
