"""A real Kubernetes control plane on loopback: etcd, the API server, and the controllers that make pods."""

import json
import os
import secrets
import ssl
import subprocess
from contextlib import ExitStack, closing, suppress
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.cluster.institutions.market import TIMEOUT_S, Market
from tests.polling import wait_until

PROGRAMS = "etcd", "kube-apiserver", "kube-controller-manager", "helm"
CHART = Path(__file__).parents[2] / "deploy/helm"
NAMESPACE = "ledger"


def _environment(home: Path) -> dict[str, str]:
    """No other variable, so that no program finds the credentials of another cluster."""
    return {"PATH": os.environ["PATH"], "HOME": str(home), "KUBECONFIG": str(home / "kubeconfig")}


def helm(home: Path, *arguments: object) -> subprocess.CompletedProcess[str]:
    command = ["helm", *map(str, arguments)]
    return subprocess.run(command, env=_environment(home), capture_output=True, text=True, check=False)


class ControlPlane:
    """It has one namespace, which enforces the restricted pod security standard. No pod is ever scheduled."""

    def __init__(self, home: Path, stack: ExitStack) -> None:
        self.home, self._stack, self._token = home, stack, secrets.token_hex()
        self._address, store, peers = (Market(home, stack).address() for _ in range(3))
        self._authority = home / "certificates/apiserver.crt"
        key = ec.generate_private_key(ec.SECP256R1())
        (home / "key").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()))
        (home / "tokens").write_text(f"{self._token},admin,admin,system:masters\n")
        cluster = {"server": f"https://{self._address}", "certificate-authority": str(self._authority)}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
        }
        (home / "kubeconfig").touch(0o600)
        (home / "kubeconfig").write_text(json.dumps({"apiVersion": "v1", "current-context": "test", **config}))
        self._start(
            f"etcd --data-dir=etcd --unsafe-no-fsync --listen-client-urls=http://{store}"
            f" --advertise-client-urls=http://{store} --listen-peer-urls=http://{peers}"
            f" --initial-advertise-peer-urls=http://{peers} --initial-cluster=default=http://{peers}"
        )
        self._start(
            f"kube-apiserver --etcd-servers=http://{store} --bind-address=127.0.0.1 --advertise-address=127.0.0.1"
            f" --secure-port={self._address.partition(':')[2]} --endpoint-reconciler-type=none --cert-dir=certificates"
            " --token-auth-file=tokens --authorization-mode=RBAC --service-cluster-ip-range=10.96.0.0/24"
            " --service-account-issuer=test --service-account-key-file=key --service-account-signing-key-file=key"
        )
        wait_until(self._is_ready)
        self._start(
            "kube-controller-manager --kubeconfig=kubeconfig --secure-port=0 --leader-elect=false"
            " --controllers=statefulset,job,disruption,serviceaccount"
        )
        metadata = {"name": NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}
        assert self.call("POST", "/api/v1/namespaces", {"metadata": metadata})[0] == 201
        wait_until(lambda: self.named("serviceaccounts"))

    def _start(self, command: str) -> None:
        words = command.split()
        with (self.home / f"{words[0]}.log").open("wb") as log:
            process = subprocess.Popen(words, cwd=self.home, env=_environment(self.home), stdout=log, stderr=log)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)

    def _is_ready(self) -> bool:
        with suppress(OSError):
            return self.call("GET", "/readyz")[0] == 200
        return False

    def call(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        context = ssl.create_default_context(cafile=self._authority)
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        with closing(HTTPSConnection(self._address, timeout=TIMEOUT_S, context=context)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def create(self, kind: str, body: object) -> tuple[int, str]:
        return self.call("POST", f"/api/v1/namespaces/{NAMESPACE}/{kind}", body)

    def named(self, kind: str, api: str = "api/v1") -> dict[str, Any]:
        items = json.loads(self.call("GET", f"/{api}/namespaces/{NAMESPACE}/{kind}")[1])["items"]
        return {item["metadata"]["name"]: item for item in items}

    def install(self, release: str, values: object, *options: object) -> None:
        """Install or upgrade. Later values replace earlier ones."""
        (file := self.home / "values.json").write_text(json.dumps(values))
        done = helm(self.home, "upgrade", "--install", release, CHART, *options, "--values", file)
        assert (done.returncode, "PodSecurity" in done.stderr) == (0, False), done.stderr

    def pod(self, name: str, containers: set[str]) -> dict[str, Any]:
        """Wait until a controller has made a pod with this host name and these containers."""
        found: list[dict[str, Any]] = []

        def is_made() -> bool:
            for pod in self.named("pods").values():
                spec = pod["spec"]
                if (spec["hostname"], {each["name"] for each in spec["containers"]}) == (name, containers):
                    found.append(pod)
            return bool(found)

        wait_until(is_made)
        return found[0]
