"""The parts of the engine that differ in rootless mode; `agent.rootless` starts that mode."""
