"""libnftables, called from several threads."""

import subprocess
import sys

# `iif` fills the library's cache of interfaces, which all contexts share and each command frees.
_SCRIPT = """
from concurrent.futures import ThreadPoolExecutor
from engine.networks.adapters.nft_context import NftContext

def list_rules(_):
    context = NftContext()
    rules = set()
    for number in range(3000):
        rules.add(context.run("list ruleset"))
        if number % 100 == 0:
            NftContext().close()
    return rules

NftContext().run("table inet t { chain c { iif lo accept; }; }")
with ThreadPoolExecutor(4) as pool:
    print(len(set().union(*pool.map(list_rules, range(4)))))
"""


def test_concurrent_commands_do_not_crash_the_process():
    command = ["unshare", "--net", sys.executable, "-c", _SCRIPT]

    result = subprocess.run(command, capture_output=True, text=True, check=False)

    assert (result.returncode, result.stdout, result.stderr) == (0, "1\n", "")
