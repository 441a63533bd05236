"""Automatic unlocking: a manager keeps the unlock key on disk, encrypted by an external service.

    auto_unlock.py   stores the encrypted key, and recovers it after a restart
    transit.py       encrypts with Vault's transit engine
    command.py       encrypts with the operator's programs

Invariants:
- The operator's key keeps working: keys.json is the same with and without this feature.
- A new unlock key is stored before keys.json needs it, so a crash in between loses nothing. If the
  service is down, the new key is adopted anyway, since the old key may have leaked.
- A ciphertext is stored only after a test decryption has succeeded.
"""
