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
    if any(rule.needs_unit for rule in rules):
        _write_unit(machine, record.firewall_rules)
    for rule in rules:
        machine.run(format_addition(rule))


def remove_rules(
    machine: Machine, only: Sequence[FirewallRule] | None = None
) -> tuple[FirewallRule, ...]:
    """Remove the rules in the machine's record, and return them. It can be repeated."""
    recorded = read_record(machine).firewall_rules
    removed = tuple(rule for rule in recorded if only is None or rule in only)
    kept = tuple(rule for rule in recorded if rule not in removed)
    if any(rule.needs_unit for rule in removed):
        _write_unit(machine, kept)
    for rule in removed:
        machine.run(format_removal(rule))
    update_record(machine, lambda old: replace(old, firewall_rules=kept))
    return removed


def _write_unit(machine: Machine, rules: Sequence[FirewallRule]) -> None:
    """Make the unit restore these rules, or remove it if none needs it."""
    if script := "".join(f"{format_addition(rule)}\n" for rule in rules if rule.needs_unit):
        machine.write_file(_SCRIPT_FILE, script.encode())
        machine.write_file(UNIT_FILE, _UNIT.encode())
        machine.run(_ENABLE_UNIT)
    else:
        machine.run(_REMOVE_UNIT, UNIT_FILE, _SCRIPT_FILE)
