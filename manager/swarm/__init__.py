"""Operations on the swarm itself: init, inspect, update, leave, and the unlock key."""
