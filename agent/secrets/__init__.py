"""Secrets and configs that change while their task runs."""
