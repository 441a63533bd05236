"""File operations of COPY and ADD, and the content hashes of their sources."""
