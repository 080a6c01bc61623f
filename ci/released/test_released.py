#!/usr/bin/env python3
"""Holds the programs on PATH to what was released: routes, JSON fields and stored data.

docs/compatibility.md states the promises.
"""

import csv
import fcntl
import functools
import json
import os
import re
import socket
import struct
import subprocess
import sys
import tarfile
import tempfile
import time
import unittest
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
TIMEOUT = 60
# A restored cluster must have a name of its own.
RENAMED = ["--cluster-id", "restored"]
# No proxy from the environment stands between the tests and their nodes.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def rows(name):
    with open(HERE / name, newline="") as file:
        return list(csv.DictReader(file, delimiter="\t"))


def run(*command, timeout=TIMEOUT, cwd=None):
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout, cwd=cwd)


def request(port, method, path, body=None, headers=None):
    """The response, whatever its status. The caller closes it."""
    data = None if body is None else json.dumps(body).encode()
    try:
        return OPENER.open(
            urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, headers or {}, method=method),
            timeout=TIMEOUT,
        )
    except urllib.error.HTTPError as response:
        return response


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def fields(value, prefix=""):
    """The path of every field in a JSON value."""
    if isinstance(value, list):
        return {path for element in value for path in fields(element, f"{prefix}[]")}
    if isinstance(value, dict):
        named = {f"{prefix}.{name}": inner for name, inner in value.items()}
        return set(named).union(*(fields(inner, path) for path, inner in named.items()))
    return set()


def in_private_network(test):
    """Runs a test in a network namespace of its own, where the ports that a fixture names are free."""

    @functools.wraps(test)
    def wrapper(self):
        if os.environ.get("ORDEAL_PRIVATE_NETWORK") == test.__name__:
            set_interface_flags, up = 0x8914, 1
            with socket.socket() as handle:
                fcntl.ioctl(handle, set_interface_flags, struct.pack("16sH22x", b"lo", up))
            test(self)
        else:
            command = ["unshare", "--user", "--map-root-user", "--net", sys.executable, __file__]
            env = {**os.environ, "ORDEAL_PRIVATE_NETWORK": test.__name__}
            done = subprocess.run([*command, f"Released.{test.__name__}"], env=env, capture_output=True, text=True)
            self.assertEqual(done.returncode, 0, done.stderr)

    return wrapper


class Released(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.nodes = {}

    def unpack(self, name):
        """Makes a copy of a fixture the test's folder, and returns what it must hold."""
        with tarfile.open(HERE / "data" / f"{name}.tar.gz") as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(self.folder)
        self.folder /= name
        return json.loads((self.folder / "expected.json").read_text(encoding="utf-8"))

    def cluster(self, names):
        """A --cluster argument with free ports, and the client port of each node."""
        ports = free_ports(2 * len(names))
        members = [f"{name}=127.0.0.1:{ports[2 * n]}:{ports[2 * n + 1]}" for n, name in enumerate(names)]
        return ",".join(members), dict(zip(names, ports[::2], strict=True))

    def start(self, cluster, ports, *flags):
        self.launch(cluster, ports, *flags)
        self.await_ready(ports)

    def launch(self, cluster, names, *flags):
        """Starts the nodes from their directories in the test's folder."""
        for name in names:
            log = self.enterContext(open(self.folder / f"{name}.log", "w"))
            command = ["kvnode", "--node", name, "--data-dir", self.folder / name, "--cluster", cluster, *flags]
            self.nodes[name] = self.enterContext(subprocess.Popen(command, stdout=log, stderr=log))
            self.addCleanup(self.nodes[name].kill)

    def await_ready(self, ports):
        deadline = time.monotonic() + TIMEOUT
        for name, port in ports.items():
            while not self.is_ready(port):
                if self.nodes[name].poll() is not None or time.monotonic() > deadline:
                    self.fail(f"{name} does not become ready:\n{(self.folder / f'{name}.log').read_text()[-2000:]}")
                time.sleep(0.05)

    @staticmethod
    def is_ready(port):
        try:
            with request(port, "GET", "/ready") as response:
                return response.status == 200
        except OSError:
            return False

    def answered(self, port, method, path, body=None, headers=None):
        """Status, body and headers of a request that is safe to repeat, once there is a leader to answer it."""
        deadline = time.monotonic() + TIMEOUT
        while True:
            with request(port, method, path, body, headers) as response:
                if response.status not in (503, 504) or time.monotonic() > deadline:
                    return response.status, json.load(response), response.headers
            time.sleep(0.05)

    def assert_holds(self, ports, expected):
        for port in ports.values():
            for stored in expected["repeat"]:
                key = {"Idempotency-Key": stored["idempotency_key"]}
                status, body, headers = self.answered(port, "POST", stored["path"], stored["body"], key)
                self.assertEqual((status, headers["x-ordeal-repeated"]), (stored["status"], "1"), body)
                promised = {name: value for name, value in stored["answer"].items() if name != "message"}
                self.assertEqual({name: body.get(name) for name in promised}, promised)
            entries = self.answered(port, "GET", "/scan?limit=1000")[1]["entries"]
            found = {entry["key"]: {"value": entry["value"], "version": entry["version"]} for entry in entries}
            self.assertEqual(found, expected["keys"])
            for key in expected["absent"]:
                self.assertEqual(self.answered(port, "GET", "/get?key=" + urllib.parse.quote(key))[0], 404, key)

    def test_every_route_is_served(self):
        cluster, ports = self.cluster(["n1"])
        self.start(cluster, ports)

        def is_served(method, path):
            with request(ports["n1"], method, re.sub(r"{\w+}", "x", path)) as response:
                return response.status != 405 and (response.status != 404 or b"no_route" not in response.read())

        self.assertFalse(is_served("GET", "/no-such-route") or is_served("PATCH", "/get"))
        routes = [(row["method"], row["path"]) for row in rows("routes.tsv")]
        self.assertGreater(len(routes), 25)
        self.assertEqual([route for route in routes if not is_served(*route)], [])

    def open_data_directories(self, fixture):
        expected = self.unpack(fixture)
        cluster, ports = self.cluster([member.split("=")[0] for member in expected["cluster"].split(",")])
        self.start(cluster, ports)
        self.assert_holds(ports, expected)

    def test_a_single_node_opens_whole(self):
        self.open_data_directories("kvnode-single")

    def test_a_cluster_opens_whole(self):
        self.open_data_directories("kvnode-cluster")

    def kvnode(self, *arguments):
        done = run("kvnode", *arguments)
        self.assertEqual(done.returncode, 0, done.stderr)

    def restore(self, backup, cluster, *flags):
        """Restores a backup into the directory of the cluster's first node."""
        node = cluster.split("=")[0]
        place = ["--node", node, "--data-dir", self.folder / node, "--cluster", cluster]
        self.kvnode("restore", "--from", backup, *place, *RENAMED, *flags)

    def test_a_backup_restores_whole(self):
        expected = self.unpack("kvnode-backup")
        cluster, ports = self.cluster(["n1"])
        backups = (self.folder / "backups").as_uri()
        self.kvnode("backup", "verify", backups)
        self.restore(backups, cluster)
        self.start(cluster, ports, *RENAMED)
        self.assert_holds(ports, expected)

    def open_groups(self, expected, *flags):
        """Starts the groups at the addresses that their slot table holds."""
        ports = {}
        for cluster in expected["groups"].values():
            members = {name: int(port) for name, port in re.findall(r"(\w+)=[^:]+:(\d+)", cluster)}
            self.launch(cluster, members, *flags)
            ports |= members
        self.await_ready(ports)
        self.assert_holds(ports, expected)

    @in_private_network
    def test_a_sharded_cluster_opens_whole(self):
        self.open_groups(self.unpack("kvnode-sharded"))

    @in_private_network
    def test_a_sharded_backup_restores_whole(self):
        expected = self.unpack("kvnode-sharded-backup")
        (backup,) = (each.as_uri() for each in (self.folder / "backups").iterdir())
        self.kvnode("backup", "verify", backup)
        for group, cluster in expected["groups"].items():
            self.restore(backup, cluster, "--group", group)
        self.open_groups(expected, *RENAMED)

    def check_run_again(self, fixture):
        expected = self.unpack(fixture)
        folder = self.folder / "run"
        stored = json.loads((folder / "results.json").read_text())
        (folder / "results.json").unlink()
        checked = run("checker", "check", folder / "history.jsonl")
        self.assertEqual(checked.returncode, expected["exit_code"], checked.stderr)
        self.assertEqual(checked.stdout.split()[0], expected["checker_says"])
        analyzed = run("workloads", "analyze", folder)
        self.assertEqual(analyzed.returncode, expected["exit_code"], analyzed.stdout + analyzed.stderr)
        results = json.loads((folder / "results.json").read_text())
        found = {
            "valid": results["valid"],
            "operations": results["analysis"]["operations"],
            "anomaly": (results["analysis"].get("counterexample") or {}).get("anomaly"),
            "doubts": results["doubts"],
        }
        self.assertEqual(found, {name: expected[name] for name in found})
        self.assertEqual(sorted(fields(stored) - fields(results)), [], "results.json has lost these fields")

    def test_a_valid_run_stays_valid(self):
        self.check_run_again("run-valid")

    def test_an_invalid_run_stays_invalid(self):
        self.check_run_again("run-illegal")

    def test_a_run_with_triggered_faults_stays_valid(self):
        self.check_run_again("run-triggered")

    def repeat_command(self, fixture):
        expected = self.unpack(fixture)
        rewritten = expected.get("rewritten", {})
        for file in rewritten:
            (self.folder / file).unlink()
        for step in expected.get("steps", [expected]):
            command = step["command"]
            # An unpacked folder comes from elsewhere, so its programs need consent.
            if command[1:3] == ["crash", "--replay"] and "--run-program" not in command:
                command = [*command, "--run-program"]
            done = run(*command, cwd=self.folder, timeout=3 * TIMEOUT)
            self.assertEqual(done.returncode, step["exit_code"], f"{step['command']}: {done.stdout}{done.stderr}")
            self.assertIn(step["says"], done.stdout + done.stderr)
        for file, text in rewritten.items():
            self.assertTrue(text in (self.folder / file).read_text(encoding="utf-8"), f"{file} lacks {text!r}")
        for file, (*path, value) in expected.get("fields", {}).items():
            found = json.loads((self.folder / file).read_text())
            for part in path:
                found = found[part]
            self.assertEqual(found, value, file)

    def test_reduced_finding_keeps_its_evidence_and_replays(self):
        self.repeat_command("finding-reduced")

    def test_bundle_opens_and_replays(self):
        self.repeat_command("bundle-notes")

    def test_crash_finding_of_a_command_replays(self):
        self.repeat_command("crash-command")

    def test_a_crash_finding_replays(self):
        self.repeat_command("crash-sqlite")

    def test_crash_finding_of_a_disk_error_replays(self):
        self.repeat_command("crash-errors")

    def test_exercise_script_replays(self):
        self.repeat_command("exercise-script")

    def test_scan_run_keeps_its_proof_and_situations(self):
        self.repeat_command("scan-situations")

    def test_doubtful_recovery_stays_unknown(self) -> None:
        self.repeat_command("recovery-doubt")

    def test_stuck_request_keeps_its_signature(self) -> None:
        self.repeat_command("recovery-exercise")

    def test_stuck_keys_keep_their_signature(self) -> None:
        self.repeat_command("recovery-stuck-keys")

    def test_audited_run_stays_valid(self) -> None:
        self.repeat_command("audit-valid")

    def test_failed_audit_keeps_its_signature(self) -> None:
        self.repeat_command("audit-stuck")

    def test_storm_finding_rebuilds_its_report_and_diagram(self) -> None:
        self.repeat_command("storm-finding")

    def test_two_leaders_stay_an_anomaly(self) -> None:
        self.repeat_command("two-leaders")

    def test_run_of_plain_processes_stays_valid(self) -> None:
        self.repeat_command("loopback-run")

    def test_hunt_with_storms_opens_and_bundles(self) -> None:
        self.repeat_command("hunt-storms")

    def test_proofs_of_imported_histories_still_hold(self) -> None:
        self.repeat_command("imported-proofs")

    def test_lost_write_rebuilds_its_life(self) -> None:
        self.repeat_command("life-finding")

    def test_plans_with_holds_open(self) -> None:
        self.repeat_command("hold-plans")

    def test_hunt_with_lists_opens(self) -> None:
        self.repeat_command("hunt-lists")

    def test_run_of_a_scenario_opens_and_runs_again(self) -> None:
        self.repeat_command("scenario-run")

    def test_crash_finding_of_a_cluster_replays_and_bundles(self) -> None:
        self.repeat_command("crash-cluster")

    def test_hunt_with_a_finding_of_crash_states_bundles(self) -> None:
        self.repeat_command("hunt-turns")

    def test_stall_with_a_control_stays_invalid(self) -> None:
        self.repeat_command("contrast-run")

    def test_a_run_of_a_users_workload_stays_invalid(self):
        self.repeat_command("own-booking")

    def test_a_hunt_opens_and_resumes(self):
        expected = self.unpack("hunt")
        folder, fresh, count = self.folder / "hunt", self.folder / "fresh", expected["runs"]
        journal, summary = folder / "trials.jsonl", folder / "hunt.json"
        stored = json.loads(summary.read_text())
        edition, *trials = journal.read_text().splitlines(keepends=True)

        def hunt(out, runs):
            arguments = [*expected["arguments"].split(), "--out", out, "--runs", str(runs)]
            done = run("workloads", *arguments, timeout=10 * TIMEOUT)
            return done.returncode, done.stdout + done.stderr

        # A journal's first line names the programs that wrote it. Other programs must not add to it.
        hunt(fresh, 1)
        own = (fresh / "trials.jsonl").read_text().splitlines(keepends=True)[0]
        if own != edition:
            code, output = hunt(folder, count + 1)
            self.assertEqual((code, journal.read_text()), (255, "".join([edition, *trials])), output)
            self.assertIn("--fresh", output)

        journal.write_text("".join([own, *trials]))
        code, output = hunt(folder, count)
        # That release passed it without a checklist.
        self.assertEqual(code, 2, output)
        self.assertIn("the checklist is not complete", output)
        found = json.loads(summary.read_text())
        # The changelog says that `checklist` replaces these.
        for name in ("reach", "behaviours", "coverage"):
            stored.pop(name, None)
        self.assertEqual(sorted(fields(stored) - fields(found)), [], "hunt.json has lost these fields")
        for name in ("runs", "operations", "workloads", "scenarios", "nodes", "faults"):
            self.assertEqual(found[name], stored[name], name)

        code, output = hunt(folder, count + 1)
        self.assertIn(code, (0, 2), output)
        self.assertEqual(journal.read_text().splitlines(keepends=True)[1:-1], trials, output)
        analyzed = run("workloads", "analyze", folder / expected["unknown_run"])
        self.assertEqual(analyzed.returncode, 2, analyzed.stdout + analyzed.stderr)


if __name__ == "__main__":
    unittest.main()
