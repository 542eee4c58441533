// What the builder tells the program. Swift's own build conditions cannot carry a text.
#pragma once

/// Where the source of this build is published.
const char *_Nonnull build_source_url(void);
