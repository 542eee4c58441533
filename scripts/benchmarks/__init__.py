"""The measurements behind docs/performance.md. `compare` builds on `bench`, never the reverse."""
