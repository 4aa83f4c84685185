"""Reads the DynamoDB tables of Terraform modules."""
