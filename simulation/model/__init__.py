"""A small model of our Raft extensions, which is searched exhaustively. See OVERVIEW.md."""
