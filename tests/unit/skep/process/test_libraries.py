"""A large library is imported in a thread, and only when it is needed."""

import subprocess
import sys


def test_library_is_imported_outside_the_event_loops_thread():
    code = """
import asyncio, sys, threading
from skep.process.libraries import import_library, is_imported

def report(event, arguments):
    if event == "import" and arguments[0] == "aiohttp.client":
        print(threading.current_thread() is threading.main_thread(), is_imported("aiohttp"))

sys.addaudithook(report)
asyncio.run(import_library("aiohttp"))
print(is_imported("aiohttp"))
"""

    output = subprocess.check_output([sys.executable, "-c", code], text=True)

    assert output == "False False\nTrue\n"
