"""Assess the services of a deploy, and judge a release in its watch period."""
