"""The fault types that scenarios can combine."""
