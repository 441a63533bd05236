"""Sealed secrets: values that a project keeps encrypted in its files, and that a deploy opens.

    routes.py  operations.py    seal and reseal values; list, rotate and retire keys
    core/binding.py             decides in which secret, stack and scope a value opens
    core/cipher.py              AES-GCM
    core/keyring.py             the keys' states
    core/files.py               opens a file, and builds the secret's content

Only a plan or a deploy turns a sealed value into a secret's data, before its transaction. The
result is an ordinary secret with the label `skep.sealed`. No route returns an opened value.
"""
