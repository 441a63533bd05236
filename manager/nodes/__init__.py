"""Operations on nodes: list, inspect, update and remove."""
