"""A kubectl for a namespace with three pods, whose state is in the folder $MOCK.

    kubectl_pods.py store      starts the store, which serves at the pods' addresses until its input is closed
    kubectl_pods.py ARGS...    acts as kubectl

The runner's pod is a local process. The agents are simulated: active rules are files in $MOCK/rules. A word in
$MOCK/problem makes something fail. Every call is appended to $MOCK/calls.
"""

import fcntl
import json
import os
import sys
import time
from pathlib import Path

HOME = Path(os.environ["MOCK"])
PROBLEM = (HOME / "problem").read_text() if (HOME / "problem").exists() else ""
ADDRESSES = [f"127.0.0.{number}" for number in range(2, 12)]


def read(name):
    return json.loads((HOME / "pods" / name).read_text())


def write(pod):
    aside = HOME / f"pod.{os.getpid()}"
    aside.write_text(json.dumps(pod))
    aside.rename(HOME / "pods" / pod["metadata"]["name"])


def lock():
    fcntl.flock(descriptor := os.open(HOME / "lock", os.O_CREAT), fcntl.LOCK_EX)
    return descriptor


def pods():
    return [read(f"db-{number}") for number in range(3)]


def new_pod(name, address, port):
    container = {"name": "db", "image": "db:1", "ports": [{"containerPort": port}], "livenessProbe": {}}
    container["volumeMounts"] = [{"name": "data"}, {"name": "tmp"}]
    data = {"emptyDir": {}} if PROBLEM == "emptyDir" else {"persistentVolumeClaim": {}}
    volumes = [{"name": "data", **data}, {"name": "tmp", "emptyDir": {}}]
    return {
        "metadata": {"name": name, "uid": address, "ownerReferences": [{"controller": True, "kind": "StatefulSet"}]},
        "spec": {"containers": [container], "volumes": volumes},
        "status": {
            "phase": "Running",
            "podIPs": [{"ip": address}],
            "containerStatuses": [{"name": "db", "containerID": f"mock://{address}", "state": {"running": {}}}],
        },
    }


def store():
    # Here, because they would slow down every call of kubectl.
    import http.server
    import threading

    # Values that no run has written, under the keys that a run without a prefix would use.
    data = {f"{stem}{number}": "-1" for stem in ("", "k", "r") for number in range(100)}

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if all(pod["status"]["podIPs"][0]["ip"] != self.server.server_address[0] for pod in pods()):
                return self.send_error(503)
            operation, key, value = [*self.path.split("/")[1:], "", ""][:3]
            if operation == "set":
                data[key] = value
            body = json.dumps({"value": "-1" if PROBLEM == "stale" else data.get(key)}).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            return self.wfile.write(body)

    port = 0
    for address in ADDRESSES:
        server = http.server.ThreadingHTTPServer((address, port), Handler)
        port = server.server_port
        threading.Thread(target=server.serve_forever, daemon=True).start()
    for folder in ("pods", "rules", "runners"):
        (HOME / folder).mkdir()
    for number in range(3):
        write(new_pod(f"db-{number}", ADDRESSES[number], port))
    # `python3` may be a slow wrapper script.
    print(sys.executable, flush=True)
    sys.stdin.read()


def agent(name, role):
    rules, cut, fatal = HOME / "rules" / f"{name}-{role}", set(), False
    for line in filter(str.strip, sys.stdin):
        request = json.loads(line)
        kind, body = (request, {}) if isinstance(request, str) else next(iter(request.items()))
        response = None
        if kind == "hello":
            response = os.environ["MOCK_VERSION"]
        elif kind == "rules":
            senders = [link["from"] for link in body["links"]["worsened"] if link["to"] == name]
            cut = {address for sender in senders for address in body["addresses"].get(sender, [])}
            rules.touch() if cut or body["fenced"] else rules.unlink(missing_ok=True)
        elif kind == "received":
            response = {address: 3 for address in ADDRESSES if address not in cut and PROBLEM != "policy"}
        elif kind == "dropped":
            response = dict.fromkeys(cut, 3)
        elif kind == "stop":
            fatal = body["fatal"]
        elif kind == "release" and fatal:
            break
        print(json.dumps({"Ok": response}), flush=True)
    rules.unlink(missing_ok=True)
    if fatal:
        lock()
        pod = read(name)
        status = pod["status"]["containerStatuses"][0]
        status["lastState"] = {"terminated": {"containerID": status["containerID"], "exitCode": 137}}
        status["containerID"] += "+"
        write(pod)


def runner(name, is_new=False):
    failure = {"image": "i: not found", "registry": is_new and "503 Service Unavailable"}.get(PROBLEM)
    state = {"waiting": {"reason": "ErrImagePull", "message": failure}} if failure else {"running": {}}
    status = {"phase": "Pending" if failure else "Running"}
    return {"metadata": {"name": name}, "status": status | {"containerStatuses": [{"image": "i", "state": state}]}}


def kubectl(args):
    if args[0] == "config":
        return {"current-context": "mock", "contexts": [{"name": "mock"}]}
    assert args[:2] == ["--context=mock", "--namespace=ns"], args
    if PROBLEM == "cluster":
        sys.exit("The connection to the server 127.0.0.1:1 was refused - did you specify the right host or port?")
    match args[2:]:
        case ["get", "pods", _, "--watch", *_]:
            known = []
            while True:
                for pod in (current := pods()):
                    if pod not in known:
                        print(json.dumps({"type": "MODIFIED", "object": pod}), flush=True)
                known = current
                time.sleep(0.05)
        case ["get", "pods", selector, _]:
            return {"items": pods() if selector == "--selector=app=db,!ordeal-runner" else []}
        case ["get", "pod", name, _]:
            return runner(name)
        case ["create", *_]:
            manifest = json.load(sys.stdin)
            for review in manifest.get("items", []):
                is_denied = PROBLEM == "rbac" and review["spec"]["resourceAttributes"]["verb"] == "update"
                print(json.dumps(not is_denied))
            if manifest["kind"] == "Pod":
                (HOME / "runners" / manifest["metadata"]["name"]).touch()
                return runner(manifest["metadata"]["name"], is_new=True)
        case ["delete", "pod", name, *_]:
            (HOME / "runners" / name).unlink(missing_ok=True)
        case ["delete", url, _]:
            lock()
            pod = read(url.split("/")[-1])
            assert json.load(sys.stdin)["preconditions"]["uid"] == pod["metadata"]["uid"]
            address = ADDRESSES[1 + max(ADDRESSES.index(other["metadata"]["uid"]) for other in pods())]
            write(new_pod(pod["metadata"]["name"], address, pod["spec"]["containers"][0]["ports"][0]["containerPort"]))
        case ["replace", url, _]:
            added = json.load(sys.stdin)["spec"]["ephemeralContainers"][-1]["name"]
            lock()
            pod = read(url.split("/")[-2])
            pod["status"].setdefault("ephemeralContainerStatuses", []).append({"name": added, "state": {"running": {}}})
            write(pod)
        case ["logs", _, _, _, _, "--previous=true", *_]:
            print("panic: lost" if PROBLEM == "panic" else "serving")
        case ["logs", name, *_]:
            print(f"the log of {name}")
        case ["attach", name, _, "ordeal", *_]:
            (HOME / name).mkdir()
            os.chdir(HOME / name)
            os.execve(os.environ["MOCK_RUNNER"], ["workloads", "in-pod"], {})
        case ["attach", name, _, container, *_]:
            agent(name, container.split("-")[1])
        case other:
            sys.exit(f"unexpected arguments {other}")
    return None


if sys.argv[1:] == ["store"]:
    store()
else:
    with (HOME / "calls").open("a") as calls:
        calls.write(" ".join(sys.argv[1:]) + "\n")
    if (output := kubectl(sys.argv[1:])) is not None:
        print(json.dumps(output))
