"""DNS-01 challenges (RFC 8555, section 8.4), with which the leader orders wildcard certificates.

    solver.py       publishes an order's TXT values, and removes them afterwards
    process.py      runs one request (request.py) in a child process
    worker.py       that process; only it imports dnspython, dns-lexicon and the modules below
    rfc2136.py      changes a zone by dynamic updates
    provider.py     changes a zone through a provider's API
    propagation.py  asks a zone's name servers for the values

The decisions are in `../core/`: dns_zones.py, dns_providers.py, wildcards.py and txt_records.py.
"""
