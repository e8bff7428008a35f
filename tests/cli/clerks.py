"""Two clerks who sign for broker-1 together. Each has a directory with only her own key."""

from p2pledger import accept_risk
from p2pledger.client.access.keyfiles import KeyFile
from tests.market.small_market import key

ANN, BEN = key("ann").public_key, key("ben").public_key


def hire_clerks(cluster, folder):
    policy = f"2 of {key('ann').checked_public_key}, {key('ben').checked_public_key}"
    with accept_risk("lockout"):
        cluster.ledger().do("set_policy", account="broker-1", policy=policy).check()
    for name in ("ann", "ben"):
        (folder / name / "keys").mkdir(parents=True, mode=0o700)
        KeyFile(name, key(name)).save(folder / name / "keys" / f"{name}.json")
        for path in cluster.directory.iterdir():
            if not path.is_dir():
                (folder / name / path.name).symlink_to(path)
