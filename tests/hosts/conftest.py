"""All tests here need network namespaces."""

import pytest

from tests.hosts.namespaces import why_no_hosts


@pytest.fixture(scope="session", autouse=True)
def hosts_can_be_made() -> None:
    if why := why_no_hosts():
        pytest.skip(why)
