"""The replicated state machine, which applies committed log entries to the store."""
