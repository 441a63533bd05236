"""msgspec prepares a type at its first use, which can be in several threads at once."""

import subprocess
import sys

# The annotation of `Inner` runs while `Outer` is half prepared, and lets another thread decode.
PROGRAM = """
import threading, msgspec

def decode():
    print(msgspec.json.decode(b'{"inner": {"number": 1}}', type=Outer), flush=True)

other = threading.Thread(target=decode)

def decode_in_other_thread():
    if other.ident is None:
        other.start()
        other.join(1)  # it may be waiting for this thread
    return int

class Inner(msgspec.Struct):
    number: "decode_in_other_thread()"

class Outer(msgspec.Struct):
    inner: Inner

decode()
"""


def test_two_threads_can_be_the_first_to_decode_a_type() -> None:
    result = subprocess.run(
        [sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=60, check=False
    )

    assert (result.returncode, result.stdout.count("Outer(inner=Inner(number=1))")) == (0, 2)
