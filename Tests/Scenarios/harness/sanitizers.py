"""For tests that give the binary an environment of their own."""

import os

# scripts/test sets these. Without them, an instrumented build fails on false reports.
SANITIZER_OPTIONS = {
    name: os.environ[name] for name in ("ASAN_OPTIONS", "TSAN_OPTIONS") if name in os.environ}
