"""Pure code for automatic unlocking."""
