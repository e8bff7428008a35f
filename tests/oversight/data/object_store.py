"""A real S3-compatible store on loopback: SeaweedFS, if its program ``weed`` is on the path or in P2PLEDGER_WEED."""

import json
import os
import shutil
import socket
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

import pyarrow.fs

WEED = os.environ.get("P2PLEDGER_WEED") or shutil.which("weed")
ACCESS_KEY, SECRET_KEY = "exporter-access-key", "exporter-secret-key"
_PORTS = [f"{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]


class ObjectStore:
    """``environment`` keeps the AWS SDK on loopback; set it before the first request."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self._folder = folder
        with ExitStack() as stack:
            ports = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in _PORTS]
        self._ports = dict(zip(_PORTS, ports, strict=True))
        self.environment = {
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
            "AWS_ENDPOINT_URL_S3": f"http://127.0.0.1:{ports[0]}",
        }
        user = {"name": "exporter", "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]}
        (folder / "s3.json").write_text(json.dumps({"identities": [{**user, "actions": ["Admin"]}]}))

    def files(self) -> pyarrow.fs.S3FileSystem:
        return pyarrow.fs.S3FileSystem(
            access_key=ACCESS_KEY,
            secret_key=SECRET_KEY,
            region="us-east-1",
            endpoint_override=self.environment["AWS_ENDPOINT_URL_S3"],
            allow_bucket_creation=True,
        )

    def start(self) -> None:
        """Returns when the bucket ``lake`` takes a file."""
        settings = {
            "dir": ".", "ip": "127.0.0.1", "ip.bind": "127.0.0.1", "s3.ip.bind": "127.0.0.1", "s3": "true",
            "master.telemetry": "false", "master.volumeSizeLimitMB": 64, "volume.max": 32, "s3.config": "s3.json",
            "s3.port.iceberg": 0, "s3.localSocket": "s3.sock", "filer.localSocket": "filer.sock", **self._ports,
        }  # fmt: skip
        with (self._folder / "log").open("ab") as log:
            command = [WEED, "server", *(f"-{name}={value}" for name, value in settings.items())]
            self._process = subprocess.Popen(command, cwd=self._folder, stdout=log, stderr=log)
        for _ in range(120):
            try:
                self.files().create_dir("lake")
                with self.files().open_output_stream("lake/ready") as file:
                    file.write(bytes(4_096))
                return
            except OSError:
                assert self._process.poll() is None, (self._folder / "log").read_text()
                time.sleep(0.5)
        raise AssertionError("the object store did not start")

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()
