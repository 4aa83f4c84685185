"""The access file, certificates, root key and credentials of a local cluster."""
