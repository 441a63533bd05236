"""Rules for users and credentials, implemented as store transactions."""
