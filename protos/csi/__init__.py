"""The parts of the Container Storage Interface that cluster volumes use."""
