"""Runs the seeded checks of close-outs and margin calls."""

import argparse
import sys

from p2pledger.primitives.chain.versions import NEWEST_RULES
from tests.market.close_outs import income, margin

CHECKS = {"income": income.check, "paying": margin.check_paying_debtor, "failing": margin.check_failing_debtor}


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.market.close_outs", description=__doc__)
    parser.add_argument("--seeds", default="1..1000", metavar="FIRST..LAST")
    parser.add_argument("--check", choices=CHECKS, help="the default is all")
    parser.add_argument("--rules-version", type=int, default=NEWEST_RULES)
    options = parser.parse_args()
    first, _, last = options.seeds.partition("..")
    seeds, failed = range(int(first), int(last or first) + 1), 0
    for name in [options.check] if options.check else CHECKS:
        findings = {seed: finding for seed in seeds if (finding := CHECKS[name](seed, options.rules_version))}
        for seed, finding in list(findings.items())[:10]:
            print(f"{name}, seed {seed}: {finding}")
        print(f"{name}: {len(findings)} of {len(seeds)} seeds fail")
        failed += len(findings)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
