"""Start daemons and managers by forking a process that has already imported them.

    test or daemon -> wrappers such as nsenter -> stub.py ...(socket)... server.py -> the program

`launcher.py` puts `stub.py` in the place of the program, and `bin/setpriv` does so for a daemon's
manager. The server's child copies the stub's state (`inherit.py`), and runs the program. If it
cannot, the stub executes the real command. See docs/decisions/0140-forked-daemons-in-tests.md.
"""
