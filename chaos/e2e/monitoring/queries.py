#!/usr/bin/python3
"""Runs the queries of the public mixins and of our own dashboard against the Prometheus on this machine.

    queries.py rules    writes the mixins' rules into ./rules, for Prometheus to load
    queries.py check    prints each series or metric that is missing, and each query or rule that fails

$ETCD_MIXIN is etcd's folder contrib/mixin. $KUBE_PROMETHEUS, if it is set, is a clone of kube-prometheus, which has
kubernetes-mixin in its built form; no package registry has that, so wanted.txt stands in for it.
"""

import importlib
import json
import os
import re
import subprocess
import sys
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
DOCS = HERE.parents[2] / "docs"
JOBS = ["apiserver", "kube-scheduler", "kube-controller-manager", "kubelet", "kube-proxy"]
CONTAINER = 'job="kubelet", metrics_path="/metrics/cadvisor", namespace="default", pod="writer", container="main"'
# The beginnings of the names that a cluster's own parts serve, and not kube-state-metrics or the node exporter.
OURS = re.compile(
    r"(?<![\w:$])(?:aggregator|apiserver|container|etcd|go|grpc_server|keelstone|kubelet|kubeproxy|kubernetes|process"
    r"|rest_client|scheduler|storage_operation|volume_manager|workqueue)_\w+(?![\w:])(?! *[=!])"
)
OTHERS_DASHBOARDS = re.compile("alertmanager|grafana-overview|prometheus|node-|nodes|windows")


def ask(path: str, **parameters: str) -> Any:
    form = urllib.parse.urlencode(parameters).encode() or None
    with urllib.request.urlopen(f"http://127.0.0.1:9090/api/v1/{path}", form) as answer:
        return json.load(answer)["data"]


def expressions(tree: Any) -> Iterator[str]:
    """The queries in a dashboard or in a file of rules."""
    if isinstance(tree, dict) and isinstance(tree.get("expr"), str):
        yield tree["expr"]
    for child in tree.values() if isinstance(tree, dict) else tree if isinstance(tree, list) else []:
        yield from expressions(child)


def jsonnet(code: str) -> Any:
    return json.loads(subprocess.check_output(["jsonnet", "-e", code]))


def etcd_mixin() -> tuple[Any, list[str]]:
    """Its rules, and its dashboard's queries. The dashboard as a whole would need Grafana's library."""
    folder = os.environ["ETCD_MIXIN"]
    rules = jsonnet(f'(import "{folder}/mixin.libsonnet").prometheusAlerts')
    source = Path(folder, "dashboards/targets.libsonnet").read_text()
    queries = re.findall(r"^ +('.*' % (?:config|\[.*\])),?$", source, re.MULTILINE)
    code = f'local config = (import "{folder}/config.libsonnet")._config; [{", ".join(queries)}]'
    return rules, [query.replace("$cluster", "etcd") for query in jsonnet(code)]


def kubernetes_mixin() -> tuple[Any, list[str]]:
    """Its rules, and its dashboards' queries; nothing without $KUBE_PROMETHEUS."""
    if not os.environ.get("KUBE_PROMETHEUS"):
        return {"groups": []}, []
    # Debian has no types for this module.
    load = importlib.import_module("yaml").safe_load
    folder = Path(os.environ["KUBE_PROMETHEUS"], "manifests")
    rules = load((folder / "kubernetesControlPlane-prometheusRule.yaml").read_text())["spec"]
    maps = load((folder / "grafana-dashboardDefinitions.yaml").read_text())["items"]
    files = [text for one in maps for name, text in one["data"].items() if not OTHERS_DASHBOARDS.search(name)]
    return rules, [query for text in files for query in expressions(json.loads(text))]


def without_variables(query: str) -> str:
    query = re.sub(r"\[\$\{?\w+\}?", "[1m", query)
    return re.sub(r'=~? *"\$\{?\w+\}?"', '=~".*"', query)


def metrics_in(queries: list[str]) -> set[str]:
    """The families that the queries name; label names after `by` and `on` are none."""
    bare = re.sub(r'"[^"]*"|\b(?:by|on|without|group_left|group_right) *\([^)]*\)', "", " ".join(queries))
    return {re.sub("_(bucket|count|sum)$", "", name) for name in OURS.findall(bare)}


def faults() -> Iterator[str]:
    table = (DOCS / "guides/monitoring.md").read_text().split("### Missing metrics")[1].split("\n#")[0]
    meaningless = metrics_in(re.findall(r"^\| (`.*?`) \|", table, re.MULTILINE))
    lines = [line for line in (HERE / "wanted.txt").read_text().splitlines() if line and not line.startswith("#")]
    wanted = sorted({line.replace("CONTAINER", CONTAINER).replace("JOB", job) for line in lines for job in JOBS})
    own = list(expressions(json.loads((DOCS / "monitoring/grafana.json").read_text())))
    for query in wanted + own:
        if not ask("query", query=without_variables(query))["result"]:
            yield f"no data: {query}"

    (etcd_rules, etcd_queries), (kubernetes_rules, kubernetes_queries) = etcd_mixin(), kubernetes_mixin()
    for name in metrics_in([*expressions(etcd_rules), *etcd_queries]) - meaningless:
        if not ask("query", query=f'{{job="etcd", __name__=~"{name}(_bucket)?"}}')["result"]:
            yield f"etcd's mixin lacks {name}"
    for name in metrics_in([*expressions(kubernetes_rules), *kubernetes_queries]) - metrics_in(wanted) - meaningless:
        yield f"neither in wanted.txt nor meaningless: {name}"
    for mixin, queries in [("etcd", etcd_queries), ("kubernetes", kubernetes_queries)]:
        with_data = 0
        for query in queries:
            try:
                with_data += bool(ask("query", query=without_variables(query))["result"])
            except urllib.error.HTTPError as error:
                yield f"{query}: {error.read().decode()}"
        print(f"{mixin}: {with_data} of {len(queries)} queries of dashboards have data", file=sys.stderr)
    for group in ask("rules")["groups"]:
        yield from (f"{rule['name']}: {rule.get('lastError')}" for rule in group["rules"] if rule["health"] != "ok")


def write_rules() -> None:
    Path("rules").mkdir(exist_ok=True)
    for name, (rules, _) in [("etcd", etcd_mixin()), ("kubernetes", kubernetes_mixin())]:
        Path(f"rules/{name}.yaml").write_text(json.dumps(rules))


if __name__ == "__main__":
    if sys.argv[1:] == ["rules"]:
        write_rules()
    elif sys.argv[1:] == ["check"]:
        print(*faults(), sep="\n")
    else:
        sys.exit(__doc__)
