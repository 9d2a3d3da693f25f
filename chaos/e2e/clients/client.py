"""Does one job with the Python client, as cases.txt describes it: client.py JOB."""

import sys

from kubernetes import client, config, dynamic, stream, watch

NAME = "python"


def watch_job(api):
    seen = api.list_namespaced_config_map("default").metadata.resource_version
    api.create_namespaced_config_map("default", {"metadata": {"name": NAME}, "data": {"step": "1"}})
    for event in watch.Watch().stream(api.list_namespaced_config_map, "default", resource_version=seen,
                                      field_selector=f"metadata.name={NAME}"):
        print(event["type"], event["object"].data["step"])
        if event["type"] == "ADDED":
            api.patch_namespaced_config_map(NAME, "default", {"data": {"step": "2"}})
        elif event["type"] == "MODIFIED":
            api.delete_namespaced_config_map(NAME, "default")
        else:
            return


def exec_job(api):
    shell = stream.stream(api.connect_get_namespaced_pod_exec, "web", "default", command=["sh"],
                          stdin=True, stdout=True, stderr=True, _preload_content=False)
    shell.write_stdin(sys.stdin.read())
    shell.run_forever()
    print(shell.read_stdout(), end="")
    print(shell.read_stderr(), end="", file=sys.stderr)
    sys.exit(shell.returncode)


def forward_job(api):
    tunnel = stream.portforward(api.connect_get_namespaced_pod_portforward, "web", "default", ports="8080")
    socket = tunnel.socket(8080)
    socket.sendall(b"GET /numbers HTTP/1.0\r\n\r\n")
    while piece := socket.recv(65536):
        sys.stdout.buffer.write(piece)


def apply_job(api):
    maps = dynamic.DynamicClient(api.api_client).resources.get(api_version="v1", kind="ConfigMap")
    for manager, force in [("first", False), ("second", False), ("second", True)]:
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"{NAME}-applied"},
                "data": {"owner": manager}}
        try:
            applied = maps.server_side_apply(body, namespace="default", field_manager=manager, force_conflicts=force)
            print(applied.data.owner, *(entry.manager for entry in applied.metadata.managedFields))
        except dynamic.exceptions.ConflictError as error:
            print(error.status)


config.load_kube_config()
{"watch": watch_job, "exec": exec_job, "forward": forward_job, "apply": apply_job}[sys.argv[1]](client.CoreV1Api())
