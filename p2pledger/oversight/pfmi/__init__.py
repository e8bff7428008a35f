"""A disclosure against the Principles for Financial Market Infrastructures (CPSS-IOSCO, April 2012).

::

    disclosure = pfmi.disclose("p2pledger-cluster", since="1")
    Path("pfmi.html").write_text(pfmi.page_of(disclosure), "utf-8")
"""

from p2pledger.oversight.pfmi.disclosure import Answer, Disclosure, RoleInUse, disclose
from p2pledger.oversight.pfmi.facts import Evidence, Statement
from p2pledger.oversight.pfmi.page import page_of

__all__ = ["Answer", "Disclosure", "Evidence", "RoleInUse", "Statement", "disclose", "page_of"]
