"""What a replica stores: its log, term and vote, its membership, and the marks of a damaged disk."""
