"""Read a machine's firewalls, add rules that survive a reboot, and remove them again."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from skep.client.machines.core.firewall import (
    Firewall,
    format_addition,
    format_removal,
    parse_firewalls,
)
from skep.client.machines.core.record import FirewallRule
from skep.client.machines.machine import Machine
from skep.client.machines.record import RECORD_DIR, read_record, update_record

# iptables-legacy would load its modules, so it runs only if they are in use.
READ_SCRIPT: Final = r"""
set +e
exec 2>/dev/null
echo '=== ufw'
ufw status verbose
if command -v firewall-cmd >/dev/null && firewall-cmd --state >/dev/null; then
    for interface in $(awk '$2 == "00000000" { print $1 }' /proc/net/route) "$@"; do
        firewall-cmd --get-zone-of-interface="$interface" || firewall-cmd --get-default-zone
    done | grep -v ' ' | sort -u | while read -r zone; do
        echo "=== firewalld $zone"
        firewall-cmd --permanent --zone="$zone" --get-target
        firewall-cmd --zone="$zone" --list-ports
        for service in $(firewall-cmd --zone="$zone" --list-services); do
            firewall-cmd --permanent --service="$service" --get-ports
        done
    done
fi
echo '=== iptables-nft'
iptables-nft -S
echo '=== iptables-legacy'
grep -qx filter /proc/net/ip_tables_names && iptables-legacy -w -S
echo '=== nftables'
nft -j list ruleset
exit 0
"""

# nftables and iptables store no rules themselves. A unit adds Skep's again whenever the user's are
# loaded, so that none of the user's files is edited.
UNIT_FILE: Final = "/etc/systemd/system/skep-firewall.service"
_SCRIPT_FILE: Final = f"{RECORD_DIR}/firewall.sh"
_LOADERS: Final = "nftables.service netfilter-persistent.service"
_UNIT: Final = f"""\
[Unit]
Description=Firewall rules for Skep's ports
After={_LOADERS} network.target
PartOf={_LOADERS}
ReloadPropagatedFrom={_LOADERS}

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh {_SCRIPT_FILE}
ExecReload=/bin/sh {_SCRIPT_FILE}

[Install]
WantedBy=multi-user.target {_LOADERS}
"""
_ENABLE_UNIT: Final = "systemctl daemon-reload; systemctl enable -q --now skep-firewall.service"
_REMOVE_UNIT: Final = """
if [ -e "$1" ]; then systemctl disable -q --now skep-firewall.service; fi
rm -f "$1" "$2"
systemctl daemon-reload
"""


def read_firewalls(machine: Machine, *interfaces: str) -> list[Firewall]:
    """Return the firewalls that filter the default route's interface, or one of `interfaces`."""
    return parse_firewalls(machine.run(READ_SCRIPT, *filter(None, interfaces)).stdout)


def add_rules(machine: Machine, rules: Sequence[FirewallRule]) -> None:
    """Add rules, and record them. The caller has the user's consent."""
    record = update_record(
        machine,
        lambda old: replace(old, firewall_rules=(*dict.fromkeys((*old.firewall_rules, *rules)),)),
    )
    # The rules take effect last: after an interruption, a closed port leads to another attempt.
    if any(map(needs_unit, rules)):
        commands = [format_addition(rule) for rule in record.firewall_rules if needs_unit(rule)]
        machine.write_file(_SCRIPT_FILE, "".join(f"{line}\n" for line in commands).encode())
        machine.write_file(UNIT_FILE, _UNIT.encode())
        machine.run(_ENABLE_UNIT)
    for rule in rules:
        machine.run(format_addition(rule))


def remove_rules(machine: Machine) -> tuple[FirewallRule, ...]:
    """Remove all rules in the machine's record, and return them. It can be repeated."""
    rules = read_record(machine).firewall_rules
    if any(map(needs_unit, rules)):
        machine.run(_REMOVE_UNIT, UNIT_FILE, _SCRIPT_FILE)
    for rule in rules:
        machine.run(format_removal(rule))
    update_record(machine, lambda old: replace(old, firewall_rules=()))
    return rules


def needs_unit(rule: FirewallRule) -> bool:
    """Return whether a rule's tool would forget it at a reboot."""
    return rule.tool in ("nftables", "iptables")
