"""The Helm chart on a real API server, whose pods then run as plain processes (docs/operating/kubernetes.md)."""

import json
import shutil
import socket
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

import p2pledger
from p2pledger.engine.server import safety_stop
from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.cluster.institutions.market import market_in, ok
from tests.deploy.control_plane import CHART, PROGRAMS, ControlPlane, helm
from tests.deploy.kubelet import DOMAIN, Kubelet, has_namespaces
from tests.polling import wait_until

INSTITUTION = {"institution": {"name": "Alpha", "address": "ledger.alpha.example:7400"}}
SERVICES = "web", "fix", "relay", "keeper", "mintette", "export"


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    if missing := [name for name in PROGRAMS if shutil.which(name) is None]:
        pytest.skip(f"no {missing[0]} here: conda-forge has kubernetes-server, kubernetes-helm and etcd")
    with ExitStack() as stack:
        yield ControlPlane(tmp_path_factory.mktemp("plane"), stack)


@pytest.fixture
def kubelet(plane: ControlPlane, tmp_path: Path) -> Iterator[Kubelet]:
    if not has_namespaces():
        pytest.skip("no private user and mount namespaces")
    with ExitStack() as stack:
        yield Kubelet(plane, tmp_path, stack)


def add_secret(plane: ControlPlane, name: str, files: dict[str, bytes]) -> None:
    data = {file: b64encode(content).decode() for file, content in files.items()}
    assert plane.create("secrets", {"metadata": {"name": name}, "data": data})[0] == 201


def may_be_down(plane: ControlPlane, release: str) -> tuple[int, int]:
    """Return how many pods the disruption budget spares, and of how many."""

    def budget() -> dict[str, dict[str, int]]:
        return plane.named("poddisruptionbudgets", "apis/policy/v1")[release]

    wait_until(lambda: budget()["status"]["expectedPods"])
    return budget()["spec"]["maxUnavailable"], budget()["status"]["expectedPods"]


def test_the_chart_has_the_version_of_the_package() -> None:
    assert f'\nappVersion: "{p2pledger.__version__}"\n' in (CHART / "Chart.yaml").read_text()


@pytest.mark.slow
def test_the_namespace_refuses_a_pod_of_root(plane: ControlPlane) -> None:
    values = INSTITUTION | {"podSecurityContext": {"runAsUser": 0, "runAsNonRoot": False}}
    settings = [f"--set-json={name}={json.dumps(value)}" for name, value in values.items()]
    assert helm(plane.home, "install", "root", CHART, *settings).returncode == 0
    refusal = 'pods "root-0" is forbidden: violates PodSecurity "restricted:latest"'
    wait_until(lambda: any(refusal in event["message"] for event in plane.named("events").values()))
    assert "root-0" not in plane.named("pods")


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("helm") is None, reason="no helm here: conda-forge has kubernetes-helm")
@pytest.mark.parametrize(
    ("settings", "sentence"),
    [
        ("institution.address=", "needs institution.address"),
        ("replicas=2", "replicas"),
        ("institution.roles=null", "roles"),
        ("node.settings.listen_port=1", "listen_port is set by the chart"),
        ("web.enabled=true,node.settings.index=false", "web needs node.settings.index"),
        (r"podLabels.app\.kubernetes\.io/name=x", "is set by the chart"),
        ("institution.name=,testNetwork.enabled=true,persistence.existingClaim=a", "needs its own volume"),
        ("podLabels.centre=12345678", "centre"),
        ("node.service.labels.tier=1", "tier"),
        ("fix.enabled=true", "fix.secret is required"),
        ("network.file=network.json", "pass --set-file"),
        ("testNetwork.enabled=true", "makes its own members"),
        ("institution.name=,testNetwork.enabled=true,testNetwork.load.generators=5", "must not exceed"),
    ],
)
def test_bad_values_are_refused_by_name(tmp_path: Path, settings: str, sentence: str) -> None:
    done = helm(tmp_path, "template", "bad", CHART, f"--set=institution.name=A,institution.address=a:1,{settings}")
    assert (done.returncode, sentence in done.stderr) == (1, True), done.stderr


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("helm") is None, reason="no helm here: conda-forge has kubernetes-helm")
def test_a_node_needs_no_resource_limits(tmp_path: Path) -> None:
    done = helm(
        tmp_path, "template", "a", CHART, "--set=institution.name=A,institution.address=a:1,node.resources=null"
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.slow
def test_a_companys_settings_reach_the_pod_and_its_services(plane: ControlPlane) -> None:
    priority = {"metadata": {"name": "ledger"}, "value": 1_000}
    assert plane.call("POST", "/apis/scheduling.k8s.io/v1/priorityclasses", priority)[0] == 201
    balancer = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "loadBalancerClass": "example.com/inner"}
    balancer |= {"loadBalancerSourceRanges": ["192.0.2.0/24"], "ipFamilyPolicy": "PreferDualStack"}
    members, monitors = [{"ipBlock": {"cidr": "192.0.2.0/24"}}], [{"podSelector": {"matchLabels": {"app": "monitor"}}}]
    values = INSTITUTION | {
        "network": {"file": "{}"},
        "serviceAccount": {"create": True, "annotations": {"example.com/role": "export"}},
        "podLabels": {"cost-centre": "4711"},
        "priorityClassName": "ledger",
        "secrets": {"pin": "node-pin", "tokenPins": "both-pins"},
        "persistence": {"existingClaim": "kept"},
        "node": {"service": balancer | {"port": 443, "nodePort": 30_400, "labels": {"zone": "outer"}}},
        "web": {"enabled": True, "tlsSecret": "certificate"},
        "fix": {"enabled": True, "secret": "gateway"},
    }

    def install(**policy: object) -> tuple[dict[tuple[int, ...], object], list[object]]:
        plane.install("firm", values | {"networkPolicy": policy})
        spec = plane.named("networkpolicies", "apis/networking.k8s.io/v1")["firm"]["spec"]
        rules = {tuple(sorted(x["port"] for x in rule["ports"])): rule.get("from") for rule in spec["ingress"][1:]}
        return rules, spec.get("egress", [])[2:]

    assert install() == ({(7400, 7410): None, (8080,): None, (9880,): None}, [])
    limits = {"from": {"node": members, "metrics": monitors, "fix": []}, "egress": [{"to": members}]}
    assert install(**limits) == ({(7400, 7410): members, (8080,): None, (7401, 7402, 7403): monitors}, limits["egress"])
    pod = plane.pod("firm-0", {"node", "web", "fix", "admin"})
    spec, service = pod["spec"], plane.named("services")["firm-node"]
    assert (spec["serviceAccountName"], spec["priority"]) == ("firm", 1_000)
    assert plane.named("serviceaccounts")["firm"]["metadata"]["annotations"]["example.com/role"] == "export"
    assert (pod["metadata"]["labels"]["cost-centre"], service["metadata"]["labels"]["zone"]) == ("4711", "outer")
    assert {"name": "data", "persistentVolumeClaim": {"claimName": "kept"}} in spec["volumes"]
    assert [x["name"] for x in spec["containers"] if any(y["name"] == "web" for y in x["volumeMounts"])] == ["web"]
    pins = {
        each["name"]: [x["mountPath"] for x in each["volumeMounts"] if "pin" in x["name"]]
        + [x["value"] for x in each["env"] if x["name"] == "P2PLEDGER_PIN_FILE"]
        for each in spec["containers"]
    }
    both = ["/run/p2pledger/token-pins"] * 2
    assert pins == {"node": ["/run/p2pledger/pin", "/run/p2pledger/pin/pin"], "web": [], "fix": both, "admin": both}
    assert balancer.items() <= service["spec"].items()
    assert [service["spec"]["ports"][0][name] for name in ("port", "targetPort", "nodePort")] == [443, 7400, 30_400]


@pytest.mark.slow
def test_a_test_network_keeps_the_founding_defaults_of_its_installation(plane: ControlPlane) -> None:
    def install() -> dict[str, dict[str, object]]:
        plane.install("kept", {"testNetwork": {"enabled": True, "validators": 1}}, "--force-conflicts")
        return json.loads(plane.named("configmaps")["kept"]["data"]["plan.json"])

    plan = install()
    assert (plan["test_network"]["rules"], plan["test_network"]["defaults"]["starts_closed"]) == (NEWEST_RULES, 1)
    assert install() == plan
    plan["test_network"]["rules"] = 6
    del plan["test_network"]["defaults"]  # As the chart of 0.7.0 wrote it.
    earlier = plane.named("configmaps")["kept"]
    earlier["data"]["plan.json"] = json.dumps(plan)
    path = f"/api/v1/namespaces/{earlier['metadata']['namespace']}/configmaps/kept"
    assert plane.call("PUT", path, earlier)[0] == 200
    for _ in range(2):
        assert install()["test_network"] == plan["test_network"] | {"defaults": {}}


@pytest.mark.slow
@pytest.mark.full_size  # The test of an institution runs the same chart and pods.
def test_a_test_network_settles_the_trades_of_its_parallel_job(plane: ControlPlane, kubelet: Kubelet) -> None:
    shipped = f"--values={CHART}/values-test-network.yaml"
    plane.install("net", {}, shipped)
    for index in range(4):
        plane.pod(f"net-load-1-{index}", {"load"})
    seed = plane.named("secrets")["net-seed"]["data"]
    load = {"generators": 2, "args": ["--rates=10,20", "--seconds=1", "--warmup=0", "--limit=60"]}
    plane.install("net", {"testNetwork": {"load": load}}, shipped)
    assert plane.named("secrets")["net-seed"]["data"] == seed

    nodes = [kubelet.admit(f"net-{index}", {"node", "admin"}) for index in range(4)]
    generators = [kubelet.admit(f"net-load-2-{index}", {"load"}) for index in range(2)]
    assert may_be_down(plane, "net") == (1, 4)
    generators[1].start("load")  # Pods start in any order.
    for node in nodes:
        node.prepare()
        node.start("node")
        node.await_probes("node")  # A rolling update waits like this, also if the other validators are down.
    generators[0].start("load")
    generators[1].wait("load")
    log = generators[0].wait("load")
    merged = json.loads(log.splitlines()[-1])
    assert merged["missing_generators"] == []
    assert [(row["committed"], row["correct"]) for row in merged["rows"]] == [(20, True), (40, True)]

    nodes[3].stop("node")
    again = kubelet.admit("net-3", {"node", "admin"})  # Its files get the group's permissions.
    again.prepare()
    again.start("node")
    assert "voting" in again.run("p2pledger node status --wait 90")

    old = plane.named("pods")["net-0"]["metadata"]["labels"]
    plane.install("net", {"testNetwork": {"load": load}, "node": {"settings": {"workers": 1}}}, shipped)
    new = plane.named("statefulsets", "apis/apps/v1")["net"]["spec"]["template"]["metadata"]["labels"]
    selector = plane.named("services")["net"]["spec"]["selector"]  # The next load finds only the new validators.
    assert [selector.items() <= labels.items() for labels in (old, new)] == [False, True]


@pytest.mark.slow
def test_an_institution_founds_a_network_and_runs_every_service(plane: ControlPlane, kubelet: Kubelet) -> None:
    own = {"name": "Alpha", "roles": ["bank", "depository", "venue"], "registers": ["CSD"]}
    values = {
        "institution": own | {"address": f"alpha-node.{DOMAIN}:7400"},
    }
    values |= {"secrets": {"memberKey": "member", "passphrase": "member"}}
    with market_in(kubelet.home / "other") as other:
        ok("keys", "new", member := kubelet.home / "Alpha.json")
        add_secret(plane, "member", {"member.json": member.read_bytes(), "passphrase": b"correct horse battery"})
        plane.install("alpha", values | {"node": {"settings": {"keep_blocks": 100_000}}})
        pod = kubelet.admit("alpha-0", {"admin"})
        assert may_be_down(plane, "alpha") == (0, 1)
        pod.prepare()
        pod.start("admin")
        pod.run(
            "cp card.toml $TMPDIR; cd $TMPDIR; p2pledger network genesis draft founding.toml card.toml --name own\n"
            "p2pledger network genesis sign founding.toml\n"
            "p2pledger network genesis assemble founding.toml *.signature\n"
            "p2pledger fix init gateway --as Alpha --account Alpha"
        )
        pod.stop("admin")
        made = pod.home / "tmp/admin"
        gateway = {path.name: path.read_bytes() for path in (made / "gateway").glob("gateway.*")}
        gateway["gateway.toml"] = (
            gateway["gateway.toml"]
            .replace(b'"127.0.0.1"', f'"{pod.address}"'.encode())
            .replace(b'"store"', b'"/var/lib/p2pledger-fix"')
        )
        add_secret(plane, "gateway", gateway)
        other.init("Alpha", "--role", "bank")
        other.found(["Alpha"])
        other.start("Alpha")
        key = (other.home / "Alpha/keys/Alpha.json").read_bytes()
        add_secret(plane, "cash", {"network.json": other.network.read_bytes(), "member.json": key})

        services = {
            "web": {},
            "fix": {"secret": "gateway"},
            "relay": {"ledgers": {"cash": {"member": "Alpha", "secret": "cash"}}},
            "keeper": {"address": f"alpha-keeper.{DOMAIN}:7435"},
            "mintette": {"money": "EUR@CSD"},
            "export": {"out": "/var/lib/lake", "args": ["--every=1", "--as=Alpha"]},
        }
        values |= {name: settings | {"enabled": True} for name, settings in services.items()}
        values |= {"extraVolumes": [{"name": "lake", "emptyDir": {}}]}
        values |= {"extraVolumeMounts": [{"name": "lake", "mountPath": "/var/lib/lake"}]}
        plane.install("alpha", values, f"--set-file=network.file={made}/network.json")
        pod = kubelet.admit("alpha-0", {"node", "admin", *SERVICES})
        pod.prepare()
        folder = pod.home / "data/institution/nodes/Alpha"
        assert "keep_blocks" not in json.loads((folder / "config.json").read_text())
        assert "encrypted" in json.loads((folder / "node.key").read_text())
        pod.start("node")
        pod.await_probes("node")
        assert [pod.run("ls keys", name) for name in ("node", "web", "admin")] == ["", "", "Alpha.json\n"]
        for name, files in (("export", 2), ("web", 1), ("mintette", 1)):
            seen = pod.run("grep -rh . keys nodes/*/node.key; env | grep ^P2PLEDGER_P || true; ls -R /run", name)
            counts = [seen.lower().count(word) for word in ("public_key", "seed", "encrypted", "passphrase")]
            assert counts == [files, 0, 0, 0]
        pod.run("p2pledger asset define --asset EUR@CSD --kind money --decimals 2 --issuer Alpha --name Euro")
        other.healthy("Alpha")
        pod.start(*SERVICES)
        for name in SERVICES:
            pod.await_probes(name)
        pod.run("p2pledger bench load --rates 10 --seconds 1 --warmup 0 --limit 60 --out $TMPDIR/load")
        [run] = (made / "load/runs").iterdir()
        assert json.loads(run.read_text())["committed"] == 10
        wait_until(lambda: list((pod.home / "lake").glob("movements/**/*.parquet")))
        for name, service in plane.named("services").items():
            for port in service["spec"]["ports"] if name.startswith("alpha") else ():
                socket.create_connection((pod.address, port["targetPort"])).close()
        assert pod.get(8080, "/", Host=f"alpha-web.{DOMAIN}") == 200
        assert "has reloaded" in pod.run("p2pledger fix reload /run/p2pledger/fix/gateway.toml", "fix")
        pod.stop(*SERVICES, "node")

    safety_stop.record_stop(folder, "finality_violated", "two final blocks")
    pod.start("node")
    pod.await_probes("node", ("startup", "liveness"))
    assert pod.get(7401, "/ready") == 503
    pod.run("p2pledger node clear-stop --yes")
    pod.await_probes("node")
    pod.stop("node")

    forgotten = helm(plane.home, "upgrade", "alpha", CHART, "--values", plane.home / "values.json")
    assert (forgotten.returncode, "would stop the node" in forgotten.stderr) == (1, True)

    shutil.rmtree(pod.home / "data/institution")
    assert "the volume has no keys" in pod.prepare(code=1)
    values |= {"maintenance": True, "secrets": {"pin": "pin"}}
    plane.install("alpha", values, f"--set-file=network.file={made}/network.json")
    assert "initContainers" not in plane.pod("alpha-0", {"admin"})["spec"]
