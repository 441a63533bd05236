"""Pure decisions about expiry: when a version expires, and when to warn of it."""
