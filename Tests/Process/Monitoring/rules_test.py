"""The alert rules under `promtool test rules`, and their links to the runbook."""

import json
import re

import pytest
from Harness.checks import check
from Monitoring.monitoring import FILES, RUNBOOK, needs_prometheus, promtool, rules, runbook
from Monitoring.rule_cases import CASES


def selector(name, labels):
    return name + "{" + ",".join(f'{key}="{value}"' for key, value in labels.items()) + "}"


def series(text, cluster):
    name, given, values = re.fullmatch(r"(\w+)(\{.*\})? (.*)", text).groups("")
    labels = {"job": "spined", "cluster": cluster, "instance": "1"} | dict(re.findall(r'(\w+)="(.*?)"', given))
    return {"series": selector(name, labels), "values": values}


def firing(alert, minute, expected, severity=".*"):
    """Asserts which instances of an alert fire."""
    labels = {"alertname": alert, "alertstate": "firing"}
    return {"expr": f'{selector("ALERTS", labels)[:-1]},severity=~"{severity}"}}', "eval_time": f"{minute}m",
            "exp_samples": [{"labels": selector("ALERTS", labels | more), "value": 1} for more in expected]}


def unit_test(case):
    labels = {"cluster": "bad", "severity": case.severity} | case.labels
    if "instance" in labels and case.has_job:
        labels["job"] = "spined"
    return {"interval": "1m",
            "input_series": [series(text, "bad") for text in case.bad] + [series(text, "good") for text in case.good],
            "promql_expr_test": [firing(case.alert, case.quiet, [], case.severity), firing(case.alert, case.at, [labels])]}


def check_unit_test(folder, name, test):
    file = folder / "test.yaml"
    file.write_text(json.dumps({"rule_files": [str(FILES / "alerts.yaml")], "evaluation_interval": "1m", "tests": [test]}))
    run = promtool("test", "rules", file)
    with check(name):
        assert run.returncode == 0, run.stdout


@needs_prometheus
def test_promtool_accepts_the_rules():
    """promtool accepts the rules"""
    run = promtool("check", "rules", FILES / "alerts.yaml")
    assert run.returncode == 0, run.stdout


def test_every_rule_has_a_test_and_a_runbook_section():
    """every rule has a test, a summary and a link to its own runbook section"""
    shipped = {(rule["alert"], rule["labels"]["severity"]) for rule in rules()}
    tested = {(case.alert, case.severity) for case in CASES}
    assert shipped == tested, shipped ^ tested
    unpaired = {name for name, _ in shipped} ^ set(runbook())
    assert not unpaired, unpaired
    for rule in rules():
        assert "$labels.cluster" in rule["annotations"]["summary"], rule
        assert rule["annotations"]["runbook_url"] == f"{RUNBOOK}#{rule['alert'].lower()}", rule


def test_every_selector_names_the_job():
    """every selector names the job, so that an etcd in the same Prometheus raises nothing"""
    for rule in rules():
        loose = re.findall(r'\b(?:up|(?:spine|etcd)_\w+)\b(?!\{\s*job="spined")', rule["expr"])
        assert not loose, (rule["alert"], loose)


@needs_prometheus
@pytest.mark.parametrize("case", CASES, ids=lambda case: case.alert)
def test_alert_fires_only_in_the_bad_cluster(folder, case):
    check_unit_test(folder, f"{case.alert} fires for {case.bad[0].split()[0]}, in that cluster only", unit_test(case))


@needs_prometheus
def test_alert_fires_without_any_target(folder):
    check_unit_test(folder, "SpineNotScraped fires without any target", {
        "promql_expr_test": [firing("SpineNotScraped", 6, [{"job": "spined", "severity": "warning"}])]})
