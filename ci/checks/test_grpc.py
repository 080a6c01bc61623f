"""Tests kvnode's gRPC API with other projects' clients: Python's grpcio and grpcurl. ci/operations runs it.

KVNODE names the program. grpcurl, curl and openssl must be on PATH.
"""

import importlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.descriptor_pool import DescriptorPool
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

ROOT = Path(__file__).resolve().parents[2]
PROTO = ROOT / "kvnode/proto"
TOKEN = "a-token-for-writing"
PATIENCE = 30

pb: Any
stubs: Any


def setUpModule() -> None:
    """Generates the stubs as kvnode/docs/grpc.md says."""
    global pb, stubs
    with tempfile.TemporaryDirectory() as out:
        generate = [sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTO}", "kvnode.proto"]
        subprocess.run([*generate, f"--python_out={out}", f"--grpc_python_out={out}"], check=True)
        sys.path.insert(0, out)
        pb = importlib.import_module("kvnode_pb2")
        stubs = importlib.import_module("kvnode_pb2_grpc")


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)


class Plain(unittest.TestCase):
    """A node without TLS or tokens."""

    def secure(self) -> tuple[list[str], list[str], Any]:
        """The node's flags, grpcurl's flags, and grpcio's credentials."""
        return [], ["-plaintext"], None

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        flags, self.grpcurl_flags, credentials = self.secure()
        command = [os.environ["KVNODE"], "--dev", *flags]
        self.node = self.enterContext(
            subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        )
        self.addCleanup(self.node.terminate)
        assert self.node.stdout
        self.url = self.node.stdout.readline().strip()
        self.address = self.url.partition("://")[2]
        channel = grpc.secure_channel(self.address, credentials) if credentials else grpc.insecure_channel(self.address)
        self.channel = self.enterContext(channel)
        self.kv = stubs.KVStub(self.channel)
        statuses = health_pb2_grpc.HealthStub(self.channel).Watch(health_pb2.HealthCheckRequest(), timeout=PATIENCE)
        next(it for it in statuses if it.status == health_pb2.HealthCheckResponse.SERVING)
        statuses.cancel()

    def grpcurl(self, *arguments: str, data: object = None, flags: tuple[str, ...] = ()) -> str:
        request = () if data is None else ("-d", json.dumps(data))
        done = run("grpcurl", *self.grpcurl_flags, *flags, *request, self.address, *arguments)
        return done.stdout + done.stderr

    def error(self, method: Any, request: object, timeout: float = PATIENCE) -> tuple[grpc.StatusCode, str | None]:
        """The status of a call that fails, and its outcome if the node reported one."""
        with self.assertRaises(grpc.RpcError) as raised:
            method(request, timeout=timeout)
        return raised.exception.code(), dict(raised.exception.trailing_metadata()).get("x-ordeal-outcome")

    def test_grpcio_calls_every_method(self) -> None:
        watch = self.kv.Watch(pb.WatchRequest(key="k"), timeout=PATIENCE)
        self.assertFalse(next(watch).changes)
        self.kv.Set(pb.SetRequest(key="k", value="é"))
        for repeated in (False, True):
            done = self.kv.Append(pb.AppendRequest(key="k", value="!"), metadata=[("idempotency-key", "me:1")])
            self.assertEqual(done.repeated, repeated)
        self.assertEqual(self.kv.Cas(pb.CasRequest(key="k", expected_version=0, value="x")).current, "é!")
        self.assertTrue(self.kv.Cas(pb.CasRequest(key="k", expected="é!", value="x")).succeeded)
        self.assertEqual(self.kv.Get(pb.GetRequest(key="k", level=pb.LEASE)).value, "x")
        self.assertEqual([entry.key for entry in self.kv.Scan(pb.ScanRequest()).entries], ["k"])
        txn = pb.TxnRequest(compare=[{"key": "k", "expected": "y"}], otherwise=[{"get": {"key": "k"}}])
        self.assertEqual(self.kv.Txn(txn).results[0].value, "x")
        self.assertTrue(self.kv.Delete(pb.DeleteRequest(key="k")).deleted)
        changes = (change for response in watch for change in response.changes)
        seen = [next(changes) for _ in range(4)]
        self.assertEqual([it.value if it.HasField("value") else None for it in seen], ["é", "é!", "x", None])

    def test_grpcio_gets_the_status_and_the_outcome(self) -> None:
        codes = grpc.StatusCode
        self.assertEqual(self.error(self.kv.Get, pb.GetRequest(key="é" * 2048)), (codes.NOT_FOUND, "not_applied"))
        for length in ((1 << 20) + 1, 20 << 20):
            too_long = pb.SetRequest(key="k", value="v" * length)
            self.assertEqual(self.error(self.kv.Set, too_long), (codes.INVALID_ARGUMENT, "not_applied"))
        late = pb.GetRequest(key="k", min_index=1_000_000)
        self.assertEqual(self.error(self.kv.Get, late, timeout=3), (codes.DEADLINE_EXCEEDED, "not_applied"))

    def test_a_write_that_the_client_gave_up_has_no_outcome(self) -> None:
        self.node.send_signal(signal.SIGSTOP)
        self.addCleanup(self.node.send_signal, signal.SIGCONT)
        deadline = time.monotonic() + PATIENCE
        while Path(f"/proc/{self.node.pid}/stat").read_text().rpartition(")")[2].split()[0] != "T":
            self.assertLess(time.monotonic(), deadline)
        write = pb.SetRequest(key="k", value="v")
        self.assertEqual(self.error(self.kv.Set, write, timeout=0.5), (grpc.StatusCode.DEADLINE_EXCEEDED, None))

    def test_many_calls_share_a_connection(self) -> None:
        calls = [self.kv.Append.future(pb.AppendRequest(key="k", value="x"), timeout=PATIENCE) for _ in range(2000)]
        self.assertEqual(len({call.result().index for call in calls}), 2000)
        self.assertEqual(self.kv.Get(pb.GetRequest(key="k")).value, "x" * 2000)

    def test_reflection_describes_the_proto_file(self) -> None:
        pool = DescriptorPool(ProtoReflectionDescriptorDatabase(self.channel))
        methods = pool.FindServiceByName("kvnode.v1.KV").methods_by_name
        self.assertEqual(list(methods), list(pb.DESCRIPTOR.services_by_name["KV"].methods_by_name))

    def test_grpcurl_with_reflection_and_with_the_proto_file(self) -> None:
        self.assertLessEqual({"kvnode.v1.KV", "grpc.health.v1.Health"}, set(self.grpcurl("list").split()))
        self.assertIn("stream .kvnode.v1.WatchResponse", self.grpcurl("describe", "kvnode.v1.KV"))
        self.assertIn('"SERVING"', self.grpcurl("grpc.health.v1.Health/Check"))
        self.assertIn("Code: NotFound", self.grpcurl("kvnode.v1.KV/Get", data={"key": "k"}))
        written = json.loads(self.grpcurl("kvnode.v1.KV/Set", data={"key": "k", "value": "v"}))
        from_file = ("-import-path", str(PROTO), "-proto", "kvnode.proto")
        read = json.loads(self.grpcurl("kvnode.v1.KV/Get", data={"key": "k"}, flags=from_file))
        self.assertEqual((read["value"], read["version"]), ("v", written["version"]))
        watched = self.grpcurl("kvnode.v1.KV/Watch", data={"after_index": 0}, flags=("-max-time", "3"))
        self.assertIn('"value": "v"', watched)


class Secure(Plain):
    """The same tests under TLS and with a token."""

    def secure(self) -> tuple[list[str], list[str], Any]:
        cert, key, tokens = (str(self.folder / name) for name in ("cert.pem", "key.pem", "tokens"))
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=kvnode"
        run(*request.split(), "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", cert).check_returncode()
        Path(tokens).write_text(f"write {TOKEN}\n")
        self.cert = cert
        credentials = grpc.composite_channel_credentials(
            grpc.ssl_channel_credentials(Path(cert).read_bytes()), grpc.access_token_call_credentials(TOKEN)
        )
        flags = ["--tls-cert", cert, "--tls-key", key, "--tokens", tokens]
        return flags, ["-cacert", cert, "-H", f"authorization: Bearer {TOKEN}"], credentials

    def test_a_call_without_the_token_is_refused(self) -> None:
        done = run("grpcurl", "-cacert", self.cert, "-d", '{"key":"k"}', self.address, "kvnode.v1.KV/Get")
        self.assertIn("Code: Unauthenticated", done.stderr)

    def test_curl_still_gets_http1(self) -> None:
        for version in ("--http2", "--http1.1", "--http1.0"):
            done = run("curl", "-sS", version, "--cacert", self.cert, f"{self.url}/health")
            self.assertEqual(done.stdout.strip(), '{"ok":true}', done.stderr)


if __name__ == "__main__":
    unittest.main()
