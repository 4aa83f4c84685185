"""Time, logging, tasks, threads and operating system resources. See OVERVIEW.md."""
