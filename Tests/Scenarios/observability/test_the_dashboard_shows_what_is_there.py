"""Each query of scripts/deploy/grafana/grafana-dashboard.json finds something in the real program's metrics."""

import itertools
import json
import re

import pytest

from harness.certs import REPOSITORY
from harness.promtool import TARGET_LABELS, play, series, written

DASHBOARD = json.loads((REPOSITORY / "scripts/deploy/grafana/grafana-dashboard.json").read_text())
SCREEN = [panel for panel in DASHBOARD["panels"] if panel["type"] != "row"]
ROWS = [panel for panel in DASHBOARD["panels"] if panel["type"] == "row"]
PANELS = SCREEN + [panel for row in ROWS for panel in row["panels"]]
# Those that Grafana 10 has without a plugin.
BUILT_IN = {"stat", "timeseries", "state-timeline", "bargauge"}


def queries() -> list[tuple[str, str]]:
    """Each query with its legend, and without Grafana's variables."""
    targets = [target for panel in PANELS for target in panel["targets"]]
    targets += [
        {**one, "legendFormat": one["textFormat"]} for one in DASHBOARD["annotations"]["list"]]
    return [
        (target["expr"].replace("$instance", ".+").replace("$__rate_interval", "5m"),
         target["legendFormat"]) for target in targets]


def test_each_query_finds_something(every_metric, tmp_path):
    # Everything grows, so that rates and what is shown only above 0 are there, too.
    played = [
        {"series": written(name, {**labels, **TARGET_LABELS}), "values": f"{value}+1x40"}
        for name, labels, value in series(every_metric)]
    # The standard metrics depend on what the system tells of the process.
    known = {name for name, *_ in series(every_metric)}
    checks = [
        {"expr": f"count({query}) > bool 0", "eval_time": "10m",
         "exp_samples": [{"labels": "{}", "value": 1}]}
        for query, _ in queries()
        if all(name in known for name in re.findall(r"\bprocess_\w+", query))]
    assert len(checks) > len(PANELS)
    group = {"interval": "15s", "input_series": played, "promql_expr_test": checks}
    assert play(tmp_path, 600, group) == ""


@pytest.mark.parametrize(("days_left", "shown"), [(730, 0.5), (146, 0.04)])
@pytest.mark.parametrize("title", ["Certificates", "Remaining certificate lifetime"])
def test_a_server_ca_counts_only_in_its_last_180_days(tmp_path, title, days_left, shown):
    [query] = [panel["targets"][0]["expr"] for panel in SCREEN if panel["title"] == title]
    days = {"leaf": (45, 90), "server_ca": (days_left, 3650)}
    played = [
        {"series": written(f"vault_redirector_tls_certificate_{name}_seconds",
                           {"role": role, **TARGET_LABELS}), "values": str(count * 86400)}
        for role, counts in days.items()
        for name, count in zip(("not_after_timestamp", "lifetime"), counts)]
    check = {"expr": f"min({query})".replace("$instance", ".+"), "eval_time": "0s",
             "exp_samples": [{"labels": "{}", "value": shown}]}
    group = {"interval": "15s", "input_series": played, "promql_expr_test": [check]}
    assert play(tmp_path, 600, group) == ""


def test_each_label_is_one_of_the_metrics(every_metric):
    for query, legend in queries():
        known = set(TARGET_LABELS)
        for name, labels, _ in series(every_metric):
            if re.search(rf"\b{name}\b", query):
                known |= labels.keys()
        groups = re.findall(r"\bby \(([^)]*)\)", query)
        used = {label.strip() for group in groups for label in group.split(",")}
        assert used | set(re.findall(r"{{(\w+)}}", legend)) <= known, query


def cells(panels) -> list[tuple[int, int]]:
    return sorted(
        cell for panel in panels for place in [panel["gridPos"]] for cell in itertools.product(
            range(place["x"], place["x"] + place["w"]), range(place["y"], place["y"] + place["h"])))


def test_the_panels_fill_one_screen():
    assert {panel["type"] for panel in PANELS} <= BUILT_IN
    assert len({panel["id"] for panel in PANELS + ROWS}) == len(PANELS + ROWS)
    # Grafana has 24 columns. 25 rows are what a screen of 1080 lines shows.
    assert cells(SCREEN) == list(itertools.product(range(24), range(25)))


def test_a_collapsed_row_shows_every_passthrough_metric(every_metric):
    [row] = ROWS
    assert (row["title"], row["collapsed"]) == ("Passthrough", True)
    assert cells([row, *row["panels"]]) == list(itertools.product(range(24), range(25, 33)))
    names = {name for name, *_ in series(every_metric) if "_passthrough_" in name}
    assert names and set(re.findall(r"vault_redirector_\w+", json.dumps(row))) == names


def test_the_data_source_can_be_chosen():
    sources = re.findall(r'"uid": "([^"]*)"', json.dumps([DASHBOARD["templating"], PANELS]))
    assert set(sources) == {"${datasource}"}
