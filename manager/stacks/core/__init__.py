"""Pure decisions about stacks: history, phases, placement, progress, the state machine."""
