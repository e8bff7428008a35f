"""Several hosts on one machine, with the links of a ``network.toml`` between them.

A host is a network, a process and a mount namespace. It has an address, and sees neither the folders nor the processes
of the others. One more namespace is the router, which has no way out:

    host -- veth, tbf (uplink) --> router: nftables (cuts, loss) -- tap, tbf (link) --> wirefilter (delay) -- tap -->
    router -- veth --> host

Packets wait in wirefilter, not in netem, because some kernels lack netem. Links of the same shape share one such wire,
unless they have a bandwidth of their own. ``congestion_window`` is ignored: TCP has its real one.

Nothing has a name or a device in the machine's own namespaces, so nothing needs to be deleted. The first process of
each namespace reads a pipe from the test. When the test ends, however it ends, the pipe closes, the kernel kills all
processes of the namespace, and its devices go with them.
"""

import os
import shutil
import signal
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import cache
from itertools import permutations, product
from pathlib import Path
from typing import Any

from p2pledger.engine.network.shaping import LinkShape
from p2pledger.engine.network.topology import Topology
from tests.cli.commands import Done, environment
from tests.polling import wait_until

TIMEOUT_S = 120
"""Ends what hangs; measures nothing."""
_PACKAGES = {
    "unshare": "util-linux",
    "nsenter": "util-linux",
    "ip": "iproute2",
    "tc": "iproute2",
    "nft": "nftables",
    "vde_switch": "vde-switch",
    "wirefilter": "vde-wirefilter",
}
_PATH = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"
_IS_ROOT = os.geteuid() == 0
_UNSHARE = ("unshare", "--net", "--pid", "--mount-proc", "--kill-child")
_NEW_USER = () if _IS_ROOT else ("--map-root-user",)
_SAME_USER = () if _IS_ROOT else ("--user", "--preserve-credentials")
_HUBS = "/tmp"
"""The router has one of its own for the sockets of the wires: their paths have to be short."""
_TAP_ADDRESS = "02:00:00:00:00:01"
"""Of both ends of each wire: a device without ARP sends to its own address."""


@cache
def why_no_hosts() -> str:
    """What this machine lacks; empty if hosts can be made."""
    missing = sorted({package for tool, package in _PACKAGES.items() if not shutil.which(tool, path=_PATH)})
    if missing:
        return f"hosts in network namespaces need Debian's packages {' '.join(missing)}"
    trial = (
        "ip link add name one type veth peer name other; ip tuntap add name wire mode tap; ip rule add table 9; "
        f"tc {_limit('one', 125_000)}; nft add table ip trial; cat /proc/1/task/1/children"
    )
    command = [*_UNSHARE, *_NEW_USER, "sh", "-ec", trial]
    done = subprocess.run(command, capture_output=True, text=True, env=environment(PATH=_PATH), timeout=TIMEOUT_S)
    return f"hosts in network namespaces are not permitted here: {done.stderr.strip()}" if done.returncode else ""


class Host:
    """Programs that run here find ``folder`` in the place of its parent, and start in it."""

    def __init__(self, folder: Path, address: str = "", router: Host | None = None) -> None:
        self.name, self.folder, self.address = folder.name, folder, address
        self._processes: list[subprocess.Popen[str]] = []
        folder.mkdir(parents=True)
        # The router moves devices to the hosts, so they all belong to one user namespace.
        enter = ("nsenter", "--target", router.pid, *_SAME_USER) if router and _SAME_USER else ()
        script = 'mount --bind "$0" "$0/.."; cd "$1"; ip link set lo up; echo ready; read -r _'
        command = [*enter, *_UNSHARE, *(() if router else _NEW_USER), "sh", "-ec", script, folder, folder.parent]
        first = self._open(command, stdout=subprocess.PIPE)
        assert first.stdout.readline() == "ready\n", f"no namespaces for {self.name}"
        self.pid = _child_of(first)

    def start(self, *command: object, **streams: Any) -> subprocess.Popen[str]:
        """A program that ends with the host at the latest. Its standard input is a pipe."""
        enter = ("nsenter", "--target", self.pid, *_SAME_USER, "--net", "--mount", "--pid", "--wd")
        return self._open([*enter, *command], **streams)

    def stop(self, process: subprocess.Popen[str], number: int = signal.SIGTERM) -> int:
        """The exit code of a started program after a signal, which nsenter would not pass on."""
        os.kill(_child_of(process), number)
        return process.wait(TIMEOUT_S)

    def run(self, *command: object, text: str = "", check: bool = True) -> Done:
        """Runs a program to its end, with ``text`` as its standard input."""
        process = self.start(*command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        data, talk = process.communicate(text, TIMEOUT_S)
        assert not (check and process.returncode), f"{self.name}: {' '.join(map(str, command))}\n{data}{talk}"
        return Done(process.returncode, data, talk)

    def close(self) -> None:
        for process in self._processes:
            with process:  # Closes its pipes and waits. The first one takes all others with it.
                pass

    def _open(self, command: Sequence[object], **streams: Any) -> subprocess.Popen[str]:
        words, names = [str(word) for word in command], environment(PATH=_PATH)
        # In a session of its own: Ctrl-C reaches only the test, and a wire does not queue behind busy nodes.
        process = subprocess.Popen(
            words, stdin=subprocess.PIPE, text=True, env=names, start_new_session=True, **streams
        )
        self._processes.append(process)
        return process


class Network:
    """A host for each node of a manifest, by name, and the router between them."""

    def __init__(self, topology: Topology, router: Host, hosts: Iterable[Host]) -> None:
        self.topology, self.router = topology, router
        self.hosts = {host.name: host for host in hosts}
        self._pairs = list(permutations(self.hosts, 2))
        # A packet that comes back from a wire enters by another device than its sender's.
        settings = "echo 1 > ip_forward; echo 0 | tee conf/*/rp_filter"
        router.run("sh", "-ec", f"cd /proc/sys/net/ipv4; {settings}")
        for host in self.hosts.values():
            self._plug(host)
        self._lay_wires()
        self._filter()
        self.heal()

    def __getitem__(self, name: str) -> Host:
        return self.hosts[name]

    def cut(self, *places: str) -> None:
        """Each of these regions or hosts loses its links to all others. Packets vanish; nobody is told."""
        for place in places:
            inside = {name for name in self.hosts if place in (name, self.topology.region_of(name))}
            assert inside, f"{place} is no region and no host"
            outside = self.hosts.keys() - inside
            self._nft(*self._cuts([*product(inside, outside), *product(outside, inside)]))

    def heal(self) -> None:
        """Only the cuts of the manifest stay."""
        self._nft("flush set ip links cut", *self._cuts(pair for pair in self._pairs if self.topology.is_cut(*pair)))

    def _plug(self, host: Host) -> None:
        port, gateway = _port_of(host), host.address.removesuffix("2") + "1"
        # Outside the router's process namespace, where the host's process has a number.
        enter = ("nsenter", "--target", str(self.router.pid), *_SAME_USER, "--net")
        cable = f"ip link add name {port} up type veth peer name eth0 netns {host.pid}"
        subprocess.run([*enter, *cable.split()], check=True, env=environment(PATH=_PATH))
        _ip(self.router, f"address add {gateway}/24 dev {port}")
        # One segment in each packet, as on a real line: loss and bandwidth would else act on 64 KiB at a time.
        own = f"address add {host.address}/24 dev eth0", "link set eth0 up gso_max_segs 1"
        _ip(host, *own, f"route add default via {gateway}")
        if rate := self.topology.uplink_rate(host.name):
            host.run("tc", *_limit("eth0", rate).split())

    def _lay_wires(self) -> None:
        wires: dict[object, int] = {}
        rules = []
        for source, target in self._pairs:
            shape = self.topology.link_shape(source, target)
            if shape.latency_us or shape.jitter_us or shape.bytes_per_s:
                kind = (source, target) if shape.bytes_per_s else shape
                if kind not in wires:
                    wires[kind] = 1_000 + len(wires)
                    self._lay_wire(wires[kind], shape)
                rules.append(f"rule add iif {_port_of(self[source])} to {self[target].address} table {wires[kind]}")
        _ip(self.router, *rules)
        wait_until(lambda: self.router.run("ip", "link").data, lambda text: "NO-CARRIER" not in text, interval_s=0.05)

    def _lay_wire(self, table: int, shape: LinkShape) -> None:
        """What this routing table gets comes back after the delay."""
        router, near, far = self.router, f"near{table}", f"far{table}"
        for tap in near, far:
            _ip(router, f"tuntap add name {tap} mode tap", f"link set {tap} address {_TAP_ADDRESS} arp off up")
        _ip(router, f"route add default dev {near} table {table}")
        if shape.bytes_per_s:
            router.run("tc", *_limit(near, shape.bytes_per_s).split())
        hub = f"{_HUBS}/{near}"
        spread_ms = shape.jitter_us / 2_000  # wirefilter varies the delay in both directions, the manifest upwards
        delay = f"{shape.latency_us / 1_000 + spread_ms}+{spread_ms}"
        quiet = dict.fromkeys(("stdout", "stderr"), subprocess.DEVNULL)
        router.start("vde_switch", "--hub", "--tap", near, "--sock", hub, **quiet)
        wait_until(
            lambda: router.run("ss", "--unix", "--listening").data, lambda text: f"{hub}/ctl" in text, interval_s=0.01
        )
        router.start("wirefilter", "-v", f"{hub}:tap://{far}", "-d", delay, **quiet)

    def _filter(self) -> None:
        losses = [
            f"add rule ip links forward iifname {_port_of(self[source])} ip daddr {self[target].address} "
            f"numgen random mod 1000000 < {round(loss * 1_000_000)} drop"
            for source, target in self._pairs
            if (loss := self.topology.link_shape(source, target).loss)
        ]
        self._nft(
            "add table ip links",
            "add set ip links cut { type ipv4_addr . ipv4_addr; }",
            "add chain ip links forward { type filter hook forward priority 0; }",
            "add rule ip links forward ip saddr . ip daddr @cut drop",
            *losses,
        )

    def _cuts(self, pairs: Iterable[tuple[str, str]]) -> list[str]:
        return [f"add element ip links cut {{ {self[one].address} . {self[other].address} }}" for one, other in pairs]

    def _nft(self, *lines: str) -> None:
        self.router.run("nft", "--file", "-", text="\n".join(lines) + "\n")


@contextmanager
def hosts_of(manifest: str, folder: Path) -> Iterator[Network]:
    """The hosts that the text of a manifest names, each with a folder of its name in ``folder``."""
    topology = Topology.parse(manifest)
    with ExitStack() as stack:
        router = Host(folder / ".router")
        stack.callback(router.close)
        router.run("mount", "-t", "tmpfs", "hubs", _HUBS)
        hosts = []
        for number, name in enumerate(topology.nodes, 1):
            hosts.append(Host(folder / name, f"10.77.{number}.2", router))
            stack.callback(hosts[-1].close)
        yield Network(topology, router, hosts)


def _child_of(process: subprocess.Popen[str]) -> int:
    return int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())


def _port_of(host: Host) -> str:
    """The router's device towards a host."""
    return f"to-{host.address}"


def _ip(host: Host, *lines: str) -> None:
    host.run("ip", "-batch", "-", text="\n".join(lines) + "\n")


def _limit(device: str, bytes_per_s: int) -> str:
    """The arguments of tc for a line of this bandwidth."""
    return f"qdisc add dev {device} root tbf rate {bytes_per_s}bps burst {max(4_096, bytes_per_s // 200)} latency 200ms"
