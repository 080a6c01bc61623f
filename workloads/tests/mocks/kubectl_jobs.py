#!/usr/bin/env python3
"""A kubectl for the tests of campaigns. Its cluster is the folder in MOCK_CLUSTER, and its pods are local processes.

MOCK_FAULT is `forbidden`, `pull` or `deadline`.
"""

import base64
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

CLUSTER = Path(os.environ["MOCK_CLUSTER"])
FAULT = os.environ.get("MOCK_FAULT")
JOB = CLUSTER / "job.json"


def create(item):
    if item["kind"] == "List":
        for review in item["items"]:
            request = review["spec"]["resourceAttributes"]
            print(json.dumps(FAULT != "forbidden" or request["subresource"] != "exec"))
        return
    if item["kind"] == "Job":
        assert not JOB.exists(), "a second Job"
        item["metadata"]["uid"] = "uid"
        (CLUSTER / "parts").mkdir()
        JOB.write_text(json.dumps(item))
        with (CLUSTER / "submitted").open("a") as log:
            print(item["metadata"]["name"], file=log)
    else:
        assert item["metadata"]["ownerReferences"][0]["uid"] == "uid"
        for name, data in item["data"].items():
            (CLUSTER / "parts" / name).write_bytes(base64.b64decode(data))
    print(json.dumps(item))


def exit_code(home):
    path = home / "exit"
    return int(path.read_text()) if path.exists() else None


def start(job, index, home):
    shutil.copytree(CLUSTER / "parts", home / "parts")
    command = job["spec"]["template"]["spec"]["containers"][0]["command"][:-1]
    script = '"$@" "$0" >"$0/log" 2>&1 & echo $! >"$0/pid"; wait $!; echo $? >"$0/code"; mv "$0/code" "$0/exit"'
    null = subprocess.DEVNULL
    env = os.environ | {"JOB_COMPLETION_INDEX": str(index)}
    subprocess.Popen(["sh", "-c", script, home, *command], env=env, stdin=null, stdout=null, stderr=null)


def pod(job, index):
    """The newest pod of an index. As the Job controller would, this starts one if there is none or it was killed."""
    homes = sorted(CLUSTER.glob(f"pod-{index}-*"))
    if not FAULT and (not homes or exit_code(homes[-1]) in (137, 143)):
        homes.append(CLUSTER / f"pod-{index}-{len(homes)}")
        start(job, index, homes[-1])
    if FAULT:
        missing = {"reason": "ErrImagePull", "message": "image: not found"}
        phase, state = "Pending", {"waiting": missing if FAULT == "pull" else {"reason": "ContainerCreating"}}
    elif (code := exit_code(homes[-1])) is None:
        phase, state = "Running", {"running": {}}
    else:
        phase = "Failed" if code else "Succeeded"
        state = {"terminated": {"exitCode": code, "message": (homes[-1] / "log").read_text()}}
    annotations = {"batch.kubernetes.io/job-completion-index": str(index)}
    return {
        "kind": "Pod",
        "metadata": {"name": homes[-1].name if homes else "pod", "annotations": annotations},
        "status": {"phase": phase, "containerStatuses": [{"name": "runner", "state": state}]},
    }


def listing():
    if not JOB.exists():
        return []
    job = json.loads(JOB.read_text())
    if FAULT == "deadline":
        job["status"] = {"conditions": [{"type": "Failed", "status": "True", "message": "past its deadline"}]}
    return [job, *(pod(job, index) for index in range(job["spec"]["completions"]))]


def delete():
    for home in CLUSTER.glob("pod-*"):
        try:
            if exit_code(home) is None:
                os.kill(int((home / "pid").read_text()), signal.SIGKILL)
        except (FileNotFoundError, ProcessLookupError):
            pass
    JOB.unlink(missing_ok=True)
    shutil.rmtree(CLUSTER / "parts", ignore_errors=True)


match [word for word in sys.argv[1:] if not word.startswith("--")]:
    case ["config", "view"]:
        print(json.dumps({"current-context": "mock", "contexts": [{"name": "mock"}]}))
    case ["create"]:
        create(json.load(sys.stdin))
    case ["get", "jobs,pods"]:
        print(json.dumps({"items": listing()}))
    case ["exec", name, *command, _] if exit_code(CLUSTER / name) is None:
        os.execvp(command[0], [*command, CLUSTER / name])
    case ["delete", _]:
        delete()
    case words:
        sys.exit(f"error: cannot do {words}")
