"""`make release`: builds and checks the files of a release, and publishes nothing."""
