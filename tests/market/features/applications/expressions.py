"""Starts a sandbox whose application returns one expression from its method ``run``."""

from p2pledger.validation import Sandbox
from tests.market.features.applications.files import write

CLASS = "\nclass App(Application):\n    @transaction\n    def run(self, ctx: Context):\n        return {}\n"


def start(tmp_path, head, value, **options):
    application = write(tmp_path / "a.py", head + CLASS.format(value))
    return Sandbox(["alice"], application=application, check_determinism=False, **options)
