"""The server's only installed top-level package. It runs Trizone's modules without clashing with other projects."""
