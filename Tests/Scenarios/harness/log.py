"""Finds log lines by their `event`, which is stable, unlike their message."""

from collections.abc import Callable

from .redirector import event_of


def event(name: str, *parts: object) -> Callable[[str], bool]:
    """For `wait_for_line`: a line of this event that has each part.

    A part picks one of several such lines: a `key=value`, a file, a serial number.
    """
    return lambda line: event_of(line) == name and all(str(part) in line for part in parts)
