"""A browser that looks at the market. P2PLEDGER_SCREENSHOTS names a folder for pictures of all pages."""

import base64
import json
import os
import re
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from selenium import webdriver
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.keys import Keys

from tests.polling import wait_until
from tests.services.web.conftest import NAME, Web

TIMEOUT_S = 60
_UNHEALTHY = re.compile(r"https?://[^/]+/health - .* 503 ")


@dataclass
class Page:
    """A window of Chromium on the explorer."""

    driver: webdriver.Chrome
    address: str

    def open(self, query: str) -> None:
        self.driver.get(f"{self.address}/{query}")
        self.wait()

    def go(self, query: str) -> None:
        """As a link does: the scripts are not loaded again."""
        self.run("history.pushState(null, '', arguments[0]); dispatchEvent(new Event('navigate'))", query or "./")
        self.wait()

    def sees(self, words: str) -> None:
        self.until("return document.querySelector('main:not([aria-busy])')?.innerText.includes(arguments[0])", words)

    def choose(self, selector: str, file: Path) -> None:
        self.driver.find_element("css selector", selector).send_keys(str(file))

    def use(self, words: str) -> None:
        """Goes by Tab to the link or button that says this, and presses Enter."""
        for _ in range(60):
            if self.run("return document.activeElement.innerText") == words:
                self.press(Keys.ENTER)
                return
            self.press(Keys.TAB)
        raise AssertionError(f"the keyboard does not reach {words!r}")

    def picture(self, name: str) -> None:
        if folder := os.environ.get("P2PLEDGER_SCREENSHOTS"):
            size = self.driver.execute_cdp_cmd("Page.getLayoutMetrics", {})["cssContentSize"]
            whole = {"captureBeyondViewport": True, "clip": {**size, "scale": 1}}
            data = self.driver.execute_cdp_cmd("Page.captureScreenshot", whole)["data"]
            Path(folder).mkdir(parents=True, exist_ok=True)
            Path(folder, f"{name}.png").write_bytes(base64.b64decode(data))

    def wait(self) -> None:
        """Until the page that the address names is there."""
        self.until("return document.querySelector('main h1') && !document.querySelector('[aria-busy]')")

    def until(self, script: str, *arguments: Any) -> Any:
        """What a script gives as soon as that is true."""
        return wait_until(lambda: self.run(script, *arguments), timeout_s=TIMEOUT_S, interval_s=0.05)

    def run(self, script: str, *arguments: Any) -> Any:
        return self.driver.execute_script(script, *arguments)

    def text(self, selector: str = "main") -> str:
        """What is to be read there, with one blank between words."""
        text: str = self.run("return document.querySelector(arguments[0]).innerText", selector)
        return " ".join(text.split())

    def press(self, *keys: str) -> None:
        """As somebody does who has no mouse."""
        ActionChains(self.driver).send_keys(*keys).perform()

    def emulate(self, **features: str) -> None:
        """What the system wants, such as ``prefers_color_scheme="dark"``."""
        wanted = [{"name": name.replace("_", "-"), "value": value} for name, value in features.items()]
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": wanted})

    def resize(self, width: int, height: int = 900) -> None:
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)

    def download(self, control: str, folder: Path) -> Path:
        """Clicks the element of this selector, and returns the file that it saves in a new folder."""
        folder.mkdir()
        self.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(folder)})
        self.run("document.querySelector(arguments[0]).click()", control)
        [saved] = wait_until(lambda: [each for each in folder.glob("[!.]*") if each.suffix != ".crdownload"])
        return saved

    def faults(self) -> list[str]:
        """The failures that the page shows, values that it has written wrongly, and new errors in the browser's log."""
        shown = self.run("return [...document.querySelectorAll('.failure')].map((each) => each.innerText)")
        logged = [entry["message"] for entry in self.logged("browser") if entry["level"] == "SEVERE"]
        return [*shown, *re.findall(r"\bundefined\b|\bNaN\b|\[object", self.text("body")), *logged]

    def logged(self, kind: str) -> list[dict[str, Any]]:
        """What the browser has noted since it was last asked, except that a node on a busy machine was unhealthy."""
        return [each for each in self.driver.get_log(kind) if not _UNHEALTHY.match(each["message"])]


def chromium() -> webdriver.Chrome:
    """Chromium from Debian's packages. It resolves no name, and finds nothing but this machine."""
    browser, driver = shutil.which("chromium"), shutil.which("chromedriver")
    if browser is None or driver is None:
        pytest.skip("no browser here: install Debian's packages chromium and chromium-driver")
    options = webdriver.ChromeOptions()
    options.binary_location = browser
    options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
    for argument in (
        "--headless=new",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-dev-shm-usage",
        "--disable-background-networking",
        "--disable-component-update",
        "--no-first-run",
        "--no-proxy-server",
        f"--host-resolver-rules=MAP {NAME} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ):
        options.add_argument(argument)
    return webdriver.Chrome(options, webdriver.ChromeService(driver))


@pytest.fixture(scope="session")
def browser() -> Iterator[webdriver.Chrome]:
    with chromium() as running:
        yield running


@pytest.fixture
def driver(browser: webdriver.Chrome) -> Iterator[webdriver.Chrome]:
    """The shared browser, with a blank page and empty logs."""
    blank = Page(browser, "")
    blank.logged("browser"), blank.logged("performance")
    blank.resize(1280)
    blank.emulate(prefers_color_scheme="light")
    yield browser
    # The explorer remembers the language. A blank page or an error page has no storage, and raises.
    blank.run("try { localStorage.clear(); sessionStorage.clear() } catch {}")
    browser.get("about:blank")  # An open page would keep polling its server.


@pytest.fixture
def page(driver: webdriver.Chrome, explorer: Web) -> Iterator[Page]:
    """As a new visitor sees it. Afterwards nothing has gone wrong, and every request went to the explorer itself."""
    window = Page(driver, explorer.address)
    yield window
    faults = [entry["message"] for entry in window.logged("browser") if entry["level"] == "SEVERE"]
    requests = [json.loads(entry["message"])["message"] for entry in window.logged("performance")]
    asked = {each["params"]["request"]["url"] for each in requests if each["method"] == "Network.requestWillBeSent"}
    assert asked
    assert [
        url
        for url in asked
        if not url.startswith((window.address, window.address.replace("127.0.0.1", NAME), "blob:", "data:"))
    ] == []
    assert faults == []
