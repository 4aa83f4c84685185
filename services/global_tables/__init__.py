"""Global tables: their operations, the calls between regions, and the job of each replica."""
