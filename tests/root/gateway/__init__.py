"""Tests of the gateway on real parts."""
