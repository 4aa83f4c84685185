"""`trizone region`, and starting and stopping several regions."""
