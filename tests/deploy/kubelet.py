"""Runs the pods of an API server as plain processes, in the place of a kubelet, an image and the cluster's DNS.

Each container has private user and mount namespaces, so its commands, variables, files and paths are the pod's own.
Two things differ: a pod has a loopback address, which replaces the wildcard in its commands, and TMPDIR names /tmp.
"""

import os
import random
import re
import shlex
import subprocess
import sys
from base64 import b64decode
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from tests.cli.commands import environment
from tests.cluster.institutions.market import TIMEOUT_S
from tests.deploy.control_plane import NAMESPACE, ControlPlane
from tests.deploy.volumes import apply_fs_group, project
from tests.polling import wait_until

DOMAIN = f"{NAMESPACE}.svc.cluster.local."


def has_namespaces() -> bool:
    probe = "unshare -rm sh -ec 'mount -t tmpfs none /run; unshare --map-user=7400 --map-group=7400 true'"
    return subprocess.run(probe, shell=True, capture_output=True, check=False).returncode == 0


class Kubelet:
    def __init__(self, plane: ControlPlane, home: Path, stack: ExitStack) -> None:
        self.plane, self.home, self.stack = plane, home, stack
        self._network = f"127.{random.randrange(1, 255)}.{random.randrange(256)}"
        self._addresses: dict[str, str] = {}
        (home / "bin").mkdir()
        for name, command in (("python3", ""), ("p2pledger", "-m p2pledger")):
            (home / "bin" / name).write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} {command} "$@"\n')
            (home / "bin" / name).chmod(0o755)
        (home / "nsswitch.conf").write_text("hosts: files\n")
        (home / "hosts").write_text("127.0.0.1 localhost\n")

    def admit(self, name: str, containers: set[str]) -> Pod:
        """Give the pod an address, and the names that its Services would give it while it is not ready."""
        pod = self.plane.pod(name, containers)
        address = self._addresses.setdefault(name, f"{self._network}.{len(self._addresses) + 1}")
        with (self.home / "hosts").open("a") as hosts:
            for service, values in self.plane.named("services").items():
                spec = values["spec"]
                if spec["selector"].items() <= pod["metadata"]["labels"].items() and spec["publishNotReadyAddresses"]:
                    is_own = spec["clusterIP"] == "None" and service == pod["spec"]["subdomain"]
                    print(address, f"{f'{name}.' * is_own}{service}.{DOMAIN}", file=hosts)
        return Pod(self, pod, address)


class Pod:
    def __init__(self, kubelet: Kubelet, pod: dict[str, Any], address: str) -> None:
        self._kubelet, self._pod, self.spec, self.address = kubelet, pod, pod["spec"], address
        containers = self.spec.get("initContainers", []) + self.spec["containers"]
        self._containers = {each["name"]: each for each in containers}
        self.home = kubelet.home / self.spec["hostname"]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        for volume in self.spec["volumes"]:
            (folder := self.home / volume["name"]).mkdir(parents=True, exist_ok=True)
            if source := volume.get("secret"):
                data = kubelet.plane.named("secrets")[source["secretName"]]["data"]
                project(folder, {name: b64decode(text) for name, text in data.items()}, source["defaultMode"])
            elif source := volume.get("configMap"):
                data = kubelet.plane.named("configmaps")[source["name"]]["data"]
                project(folder, {name: text.encode() for name, text in data.items()}, source["defaultMode"])
            else:
                apply_fs_group(folder)

    def _variable(self, entry: dict[str, Any]) -> str:
        if "value" in entry:
            return entry["value"]
        path = entry["valueFrom"]["fieldRef"]["fieldPath"]
        field, key = re.fullmatch(r"metadata\.(\w+)(?:\['(.+)'\])?", path).groups()
        return self._pod["metadata"][field][key] if key else self._pod["metadata"][field]

    def _spawn(self, name: str, words: list[str], log: Path) -> subprocess.Popen[bytes]:
        container, shared, user = self._containers[name], self._kubelet.home, self.spec["securityContext"]
        variables = {entry["name"]: self._variable(entry) for entry in container["env"]}
        steps = [["mount", "-t", "tmpfs", "none", path] for path in ("/var/lib", "/run")]
        steps += [["mount", "--bind", shared / file, f"/etc/{file}"] for file in ("hosts", "nsswitch.conf")]
        for mount in sorted(container["volumeMounts"], key=lambda mount: mount["mountPath"]):
            if not (source := self.home / mount["name"] / mount.get("subPath", "")).exists():
                source.mkdir()
            if (target := mount["mountPath"]) == "/tmp":
                variables["TMPDIR"] = str(source)
            else:
                steps += [["mkdir", "-p", target]] * source.is_dir()
                steps += [["mount", "--bind", *["-r"] * ("readOnly" in mount), source, target]]
        words = [re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], word) for word in words]
        words = [re.sub(r"=(\[::\]|::$)", f"={self.address}", word) for word in words]
        steps += [["cd", "/var/lib/p2pledger"]]
        steps += [["exec", "unshare", f"--map-user={user['runAsUser']}", f"--map-group={user['fsGroup']}", *words]]
        script = "\n".join(shlex.join(map(str, step)) for step in steps)
        env = environment(**variables, PATH=f"{shared}/bin:{os.environ['PATH']}")
        with log.open("wb") as file:
            options = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file, "start_new_session": True}
            process = subprocess.Popen(["unshare", "-rm", "sh", "-ec", script], env=env, **options)

        def end() -> None:
            if process.poll() is None:
                os.killpg(process.pid, 9)
                process.wait()

        self._kubelet.stack.callback(end)
        return process

    def start(self, *names: str) -> None:
        for name in names:
            words = self._containers[name]["command"] + self._containers[name].get("args", [])
            self.processes[name] = self._spawn(name, words, self.home / f"{name}.log")

    def log(self, name: str) -> str:
        return (self.home / f"{name}.log").read_text()

    def wait(self, name: str, code: int = 0) -> str:
        assert self.processes[name].wait(3 * TIMEOUT_S) == code, self.log(name)
        return self.log(name)

    def prepare(self, code: int = 0) -> str:
        self.start("prepare")
        return self.wait("prepare", code)

    def stop(self, *names: str) -> None:
        for name in names:
            self.processes[name].terminate()
        for name in names:
            self.wait(name)

    def run(self, command: str, container: str = "admin", code: int = 0) -> str:
        """Like ``kubectl exec``, with a shell."""
        self.processes["exec"] = self._spawn(container, ["sh", "-ec", command], self.home / "exec.log")
        return self.wait("exec", code)

    def get(self, port: int, path: str, **headers: str) -> int:
        with suppress(OSError), closing(HTTPConnection(self.address, port, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", path, headers=headers)
            return connection.getresponse().status
        return 0

    def await_probes(self, name: str, probes: tuple[str, ...] = ("startup", "liveness", "readiness")) -> None:
        for probe in probes:
            request = self._containers[name][f"{probe}Probe"]["httpGet"]

            def passes(request: dict[str, Any] = request) -> bool:
                assert self.processes[name].poll() is None, self.log(name)
                return self.get(request["port"], request["path"]) == 200

            wait_until(passes)
