"""The daily verbs: short forms of the stack commands for the project in the working directory."""
