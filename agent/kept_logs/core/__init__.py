"""Decisions about kept logs: their selection and their retention."""
