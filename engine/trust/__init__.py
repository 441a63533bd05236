"""Enforce trust policies on a node: only signed images become containers.

An image's id is the digest of its config, which lists the digests of its layers, and every layer is
checked against that list when it is unpacked. A signed manifest that names this config therefore
covers all of the image's content, however the image reached the node. The accepted signature is
stored under the image's id.
"""
