"""A result must not depend on the node's release, since networks upgrade one node at a time and replay old blocks."""

import pytest

from p2pledger import InvalidInput, Refused
from p2pledger.engine.directory.application_libraries import require_stated_imports
from p2pledger.engine.directory.applications import read_application
from p2pledger.validation import Sandbox
from tests.market.features.applications.files import write

STAMP = """
class App(Application):
    @transaction
    def stamp(self, ctx: Context) -> None:
        ctx.store["written_by"] = {use}
"""


@pytest.mark.parametrize(
    ("imports", "use"),
    [
        ("import p2pledger", "p2pledger.__version__"),
        ("from p2pledger import __version__", "__version__"),
        ("import sys", "sys.version"),
        ("import sys", "sys.version_info.micro"),
        ("import sys", "sys.version_info[2]"),
        ("import sysconfig", "sysconfig.get_platform()"),
    ],
)
def test_code_that_reads_the_release_of_its_node_is_refused(tmp_path, imports, use):
    code = read_application(write(tmp_path / "a.py", imports + STAMP.format(use=use)))
    with pytest.raises(InvalidInput, match="reads its node's release"):
        require_stated_imports(code)


@pytest.mark.slow
def test_the_release_that_a_helper_has_imported_is_refused_when_it_is_used(tmp_path):
    (tmp_path / "shared.py").write_text("from p2pledger import __version__ as RELEASE\n")
    application = write(tmp_path / "a.py", "from shared import RELEASE" + STAMP.format(use="f'{RELEASE}'"))
    with pytest.raises(Refused, match="RuntimeError: the application reads its node's release"):
        Sandbox(["alice"], application=application, check_determinism=False).call("stamp", by="alice")
