"""The one way out: proxies, CAs, time-outs and the sender of a response, for every client."""
