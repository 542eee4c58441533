"""Lets promtool play the series of a scrape to the rules of scripts/deploy/prometheus/prometheus-alerts.yml."""

import json
import os
import pathlib
import subprocess

from .certs import REPOSITORY
from .metrics import PREFIX, Metrics

ALERTS = REPOSITORY / "scripts/deploy/prometheus/prometheus-alerts.yml"

Labels = dict[str, str]

# What Prometheus adds to the labels of each series that it scrapes.
TARGET_LABELS = {"job": "redirectors", "instance": "a"}


def series(metrics: Metrics) -> list[tuple[str, Labels, float]]:
    """The name, labels and value of each series that Prometheus has of a scrape."""
    own = [(name if name.startswith("process_") else PREFIX + name, labels, value)
           for name, labels, value in metrics.samples]
    return [("up", {}, 1), *own]


def written(name: str, labels: Labels) -> str:
    """The series in PromQL."""
    pairs = ",".join(f"{key}={json.dumps(value)}" for key, value in labels.items())
    return f"{name}{{{pairs}}}"


def play(directory: pathlib.Path, seconds: int, *groups: dict, rules: pathlib.Path = ALERTS) -> str:
    """Lets promtool evaluate the rules each `seconds`, and test them.

    Returns its complaints, or nothing.

    - groups: series and expectations, as the `tests` in promtool's files.
    """
    path = directory / "rules.json"
    path.write_text(json.dumps({
        "rule_files": [str(rules)], "evaluation_interval": f"{seconds}s", "tests": groups}))
    done = subprocess.run(
        ["promtool", "test", "rules", path], capture_output=True, text=True, timeout=1200,
        env=os.environ | {"GOGC": "800", "GOMAXPROCS": "1"})  # A fifth less CPU time.
    return "" if done.returncode == 0 else done.stdout + done.stderr
