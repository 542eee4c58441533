"""The measurements of the manual. `compare` builds on `bench`, never the reverse."""
