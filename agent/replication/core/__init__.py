"""Pure decisions about the probes of members."""
