"""Tests that run the examples of the manual, from the text of its pages."""
