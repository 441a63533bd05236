"""The values that a browser keeps for the hosted dashboard. No I/O."""
