"""Folders as the kubelet prepares them for a pod with an ``fsGroup``."""

import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path


def apply_fs_group(volume: Path) -> None:
    """Let the group read and write everything, and make the folders setgid."""
    for path in (volume, *volume.rglob("*")):
        if not path.is_symlink():
            path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))


def project(volume: Path, files: Mapping[str, bytes], mode: int) -> None:
    """Write or update a Secret or ConfigMap: each name links through ``..data`` into a new folder."""
    volume.mkdir(parents=True, exist_ok=True)
    volume.chmod(0o3777)
    current, folder = volume / "..data", Path(tempfile.mkdtemp(prefix="..version", dir=volume))
    earlier = current.resolve()
    for name, data in files.items():
        (folder / name).write_bytes(data)
        (folder / name).chmod(mode | 0o440)
        if not (volume / name).is_symlink():
            (volume / name).symlink_to(f"..data/{name}")
    (volume / "..new").symlink_to(folder.name)
    (volume / "..new").replace(current)
    if earlier != current:
        shutil.rmtree(earlier)
