"""Commands that drain, recover and remove nodes."""
