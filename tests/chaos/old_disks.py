"""The fault "old disk": a machine boots from a snapshot that was taken when the fault began."""

import json
import re
from contextlib import contextmanager

# Going back across these would lose a whole volume, and need a restore.
UNRECOVERABLE_OPERATIONS = ("move", "back_up", "restore", "drain")


@contextmanager
def set_disk_back(machine, _others, _chance):
    snapshot = machine.disk.take_snapshot()
    yield
    machine.power_off()
    machine.disk.remount(snapshot)
    snapshot.unlink()
    machine.power_on()


@contextmanager
def excuse_lost_orders(shop, orders, machine):
    """Stop expecting the orders of the block, if the machine has their rows or uploads."""
    has_data = machine in (shop.find_machine("db"), shop.find_machine("web"))
    first = len(orders)
    yield
    if has_data:
        last = len(orders)
        print(f"    {last - first} orders may have gone back with the disk", flush=True)
        del orders[first:last]


def accept_older_data(shop, machine):
    """Follow the advice of `skep status` for the machine's homes. Any other stays a problem."""
    for problem in json.loads(shop.run("skep status --format=json || true"))["Problems"]:
        if problem["Reason"] == "home-set-back" and f" {machine.hostname} " in problem["Message"]:
            shop.run(re.search("`(skep volume set-home .*?)`", problem["Message"])[1])
