"""A small model of our Raft extensions, searched exhaustively: see OVERVIEW.md."""
