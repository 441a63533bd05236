"""Create MongoDB's first user without `mongosh`."""

import socket

_OP_MSG = 2013


def _pack(number):
    return number.to_bytes(4, "little")


def _encode(fields):
    """Return the BSON of a document whose values are strings, or lists of strings."""
    body = b""
    for key, value in fields:
        if isinstance(value, list):
            body += f"\4{key}\0".encode() + _encode(enumerate(value))
        else:
            text = f"{value}\0".encode()
            body += f"\2{key}\0".encode() + _pack(len(text)) + text
    return _pack(len(body) + 5) + body + b"\0"


def main(name, password):
    command = {"createUser": name, "pwd": password, "roles": ["root"], "$db": "admin"}
    message = bytes(8) + _pack(_OP_MSG) + bytes(5) + _encode(command.items())
    with socket.create_connection(("127.0.0.1", 27017)) as server:
        server.sendall(_pack(len(message) + 4) + message)
        reply = server.recv(4096)
    assert b"errmsg" not in reply, reply
