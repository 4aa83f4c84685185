"""Generated from proto/api.proto by `make stubs`. Do not edit."""
