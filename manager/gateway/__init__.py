"""The manager side of the HTTP gateway: routes, certificates, and external proxies.

    core/admission.py         validates a service's hosts and ports (see also core/warnings.py)
    core/routes.py            builds the route that nodes receive
    core/options.py           builds a route's guards and limits; see also core/option_admission.py
    core/offline_nodes.py     names the nodes that may enforce old guards
    drain.py                  lets a task finish its requests before it stops
    core/certificates.py      selects a host's certificate, from a secret or issued through ACME
    certificate_loop.py       orders and renews ACME certificates (core/orders.py, acme_client.py)
    dns01/                    answers the DNS challenges of wildcards (core/wildcards.py)
    core/traefik_provider.py  builds the configuration and task lists for Traefik's HTTP provider

Gateway addresses come from the allocator. Traffic splitting and analysis are in `rollouts/`.
"""
