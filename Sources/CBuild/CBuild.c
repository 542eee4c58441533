#include "CBuild.h"

// Package.swift defines the macro.
const char *build_source_url(void) { return SOURCE_URL; }
