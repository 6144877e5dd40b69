"""The ways into a node. `verbs` has each thing that a node can be asked to do; the HTTP API is made from it."""
