"""The program that the systemd units start, and requests to their services."""

from contextlib import closing, suppress
from http.client import HTTPConnection

from tests.cluster.institutions.market import TIMEOUT_S

INSTALLED = "/opt/p2pledger/bin/p2pledger"


def get(address: str, path: str) -> tuple[int, str]:
    """The status is 0 while nothing listens."""
    with suppress(ConnectionError), closing(HTTPConnection(address, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    return 0, ""
