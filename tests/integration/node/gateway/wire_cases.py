"""Unusual requests and responses, as bytes, for the comparison with nginx and Traefik."""

from __future__ import annotations

CHUNKS = b"4\r\nbody\r\n0\r\n\r\n"


def request(line: bytes = b"GET / HTTP/1.1", *headers: bytes, body: bytes = b"") -> bytes:
    return b"\r\n".join([line, b"Host: shop.test", *headers, b"", body])


def get(target: bytes = b"/", *headers: bytes) -> bytes:
    return request(b"GET " + target + b" HTTP/1.1", *headers)


def post(*headers: bytes, body: bytes = CHUNKS) -> bytes:
    return request(b"POST / HTTP/1.1", *headers, body=body)


def response(*headers: bytes, line: bytes = b"HTTP/1.1 200 OK", body: bytes = b"body") -> bytes:
    return b"\r\n".join([line, *headers, b"", body])


LENGTH = b"Content-Length: 4"
CHUNKED = b"Transfer-Encoding: chunked"

REQUESTS = {
    "unencoded query": get("/?q=müsli".encode()),
    "unencoded path": get("/müsli".encode()),
    "Latin-1 query": get(b"/?q=m\xfcsli"),
    "punctuation in the URL": get(b'/a|b[1]?q={"x":"<^`\\>"}'),
    "fragment": get(b"/a#b"),
    "stray percent in the query": get(b"/?q=100%"),
    "stray percent in the path": get(b"/100%"),
    "encoded slash": get(b"/a%2Fb"),
    "dot segments": get(b"/a/../b/./c//d"),
    "space in the URL": get(b"/a b"),
    "control byte in the URL": get(b"/a\x01b"),
    "URL of 8,000 bytes": get(b"/?" + b"q" * 7998),
    "absolute URL": get(b"http://shop.test/a"),
    "absolute URL without a path": get(b"http://shop.test"),
    "absolute URL and another Host": b"GET http://shop.test/ HTTP/1.1\r\nHost: other.test\r\n\r\n",
    "absolute URL without Host": b"GET http://shop.test/ HTTP/1.0\r\n\r\n",
    "Host with an empty port": b"GET / HTTP/1.1\r\nHost: shop.test:\r\n\r\n",
    "Host twice": get(b"/", b"Host: shop.test"),
    "WebDAV method": request(b"PROPFIND / HTTP/1.1"),
    "method with a hyphen": request(b"M-SEARCH / HTTP/1.1"),
    "lower-case method": request(b"get / HTTP/1.1"),
    "HTTP/1.0": request(b"GET / HTTP/1.0"),
    "HTTP/1.2": request(b"GET / HTTP/1.2"),
    "GET with a body": request(b"GET / HTTP/1.1", LENGTH, body=b"body"),
    "HTTP/1.0 DELETE with a body": request(b"DELETE / HTTP/1.0", LENGTH, body=b"body"),
    "POST without a length": post(body=b""),
    "bare line feeds": get().replace(b"\r", b""),
    "leading empty line": b"\r\n" + get(),
    "two spaces in the first line": request(b"GET  / HTTP/1.1"),
    "underscore in a name": get(b"/", b"Api_Key: 1"),
    "punctuation in a name": get(b"/", b"A.!#$%&'*+^`|~: 1"),
    "space in a name": get(b"/", b"A B: 1"),
    "space before the colon": get(b"/", b"A : 1"),
    "line without a colon": get(b"/", b"A"),
    "name of 200 bytes": get(b"/", b"a" * 200 + b": 1"),
    "name of 300 bytes": get(b"/", b"a" * 300 + b": 1"),
    "empty value": get(b"/", b"A:"),
    "UTF-8 and tab in a value": get(b"/", "A: ü\tö".encode()),
    "control byte in a value": get(b"/", b"A: \x01"),
    "folded value": get(b"/", b"A: 1", b" 2"),
    "400 headers": get(b"/", *(b"A%d: 1" % number for number in range(400))),
    "600 headers": get(b"/", *(b"A%d: 1" % number for number in range(600))),
    "head of 24,000 bytes": get(b"/", *[b"Cookie: a=" + b"1" * 7970] * 3),
    "head of 32,000 bytes": get(b"/", *[b"Cookie: a=" + b"1" * 7970] * 4),
    "length with leading zeros": post(b"Content-Length: 004", body=b"body"),
    "length twice": post(LENGTH, LENGTH, body=b"body"),
    "chunks": post(b"Transfer-Encoding: Chunked"),
    "chunk extension": post(CHUNKED, body=b"4;a=b\r\nbody\r\n0\r\n\r\n"),
    "space after a chunk size": post(CHUNKED, body=b"4 \r\nbody\r\n0\r\n\r\n"),
    "trailer": post(CHUNKED, b"Trailer: A", body=b"4\r\nbody\r\n0\r\nA: 1\r\n\r\n"),
    "identity encoding": post(b"Transfer-Encoding: identity", LENGTH, body=b"body"),
    "Expect": post(b"Expect: 100-continue", LENGTH, body=b"body"),
    "upgrade to h2c": get(b"/", b"Connection: Upgrade", b"Upgrade: h2c"),
    "Upgrade without Connection": get(b"/", b"Upgrade: websocket"),
    "WebSocket without a key": get(b"/", b"Connection: Upgrade", b"Upgrade: websocket"),
    "Connection without Upgrade": get(b"/", b"Connection: upgrade"),
}

RESPONSES = {
    "no reason": response(LENGTH, line=b"HTTP/1.1 200"),
    "UTF-8 reason": response(LENGTH, line="HTTP/1.1 200 grün".encode()),
    "HTTP/1.0 until the end": response(line=b"HTTP/1.0 200 OK"),
    "HTTP/1.1 until the end": response(),
    "response with bare line feeds": response(LENGTH).replace(b"\r", b""),
    "UTF-8 in a response's value": response(LENGTH, "Location: /ü".encode()),
    "control byte in a response's value": response(LENGTH, b"A: \x01"),
    "folded response value": response(LENGTH, b"A: 1", b" 2"),
    "space before a response's colon": response(LENGTH, b"Cache-Control : no-store"),
    "space in a response's name": response(LENGTH, b"A B: 1"),
    "slash in a response's name": response(LENGTH, b"A/B: 1"),
    "response's length twice": response(LENGTH, LENGTH),
    "chunked twice": response(CHUNKED, CHUNKED, body=CHUNKS),
    "chunked and a length": response(CHUNKED, LENGTH, body=CHUNKS),
    "chunked in HTTP/1.0": response(CHUNKED, line=b"HTTP/1.0 200 OK", body=CHUNKS),
    "space after a response's chunk size": response(CHUNKED, body=b"4  \r\nbody\r\n0\r\n\r\n"),
    "identity response": response(b"Transfer-Encoding: identity", LENGTH),
    "more than its length": response(LENGTH, body=b"body\r\n"),
    "unasked 100": b"HTTP/1.1 100 Continue\r\n\r\n" + response(LENGTH),
}

HIDDEN = get(b"/hidden")
HIDDEN_LENGTH = b"%d" % len(HIDDEN)
AMBIGUOUS_REQUESTS = {
    **{
        f"name {name!r}": post(name + b": " + HIDDEN_LENGTH, body=HIDDEN)
        for name in (
            *(b"Content-Length" + bytes([byte]) for byte in b" \t\0\x0b\r\x7f\xa0"),
            *(prefix + b"Content-Length" for prefix in (b"A\r", b"A\n", b"A\r\n", b"\x0b", b":")),
        )
    },
    "encoding with a space": post(b"Transfer-Encoding : chunked", body=HIDDEN),
    "NUL in a value": get(b"/", b"A: 1\0") + HIDDEN,
    "carriage return in a value": get(b"/", b"A: 1\rB: 2") + HIDDEN,
    "two lengths": post(b"Content-Length: 0", b"Content-Length: " + HIDDEN_LENGTH, body=HIDDEN),
    "signed length": post(b"Content-Length: +" + HIDDEN_LENGTH, body=HIDDEN),
    "unknown encoding": post(b"Transfer-Encoding: xchunked", body=HIDDEN),
    "long version": request(b"GET / HTTP/1.10", b"Connection: keep-alive", body=HIDDEN),
    "fragment": get(b"/a#/../b") + HIDDEN,
    "two hosts": get(b"/", b"Host: other.test") + HIDDEN,
    "backslash in the authority": get(b"http://shop.test\\@other.test/") + HIDDEN,
    "fragment in the authority": get(b"http://shop.test#@other.test/") + HIDDEN,
}
"""Requests that a task or a proxy in front could read differently, followed by a second one."""
