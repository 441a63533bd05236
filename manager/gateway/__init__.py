"""The manager side of the HTTP gateway: routes, certificates, and external proxies.

    core/admission.py         checks a service's hosts and ports; core/warnings.py warns of mistakes
    core/routes.py            builds the route that nodes receive
    drain.py                  lets a task finish its requests before it stops
    core/certificates.py      chooses the certificate of a host, from a secret or by ACME
    certificate_loop.py       orders and renews ACME certificates (core/orders.py, acme_client.py)
    core/traefik_provider.py  serves Traefik's HTTP provider, and lists its tasks

The allocator gives gateways their addresses, and `rollouts/` splits and analyses their requests.
"""
