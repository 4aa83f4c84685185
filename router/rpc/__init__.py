"""The gRPC endpoint for the SDK, the counterpart of router.http."""
