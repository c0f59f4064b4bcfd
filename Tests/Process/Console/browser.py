"""Headless Chromium, as the console's test drives it."""

import json
import shutil
from urllib.parse import urlsplit

from lib import processes
from selenium import webdriver
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

PATIENCE_SECONDS = 90


class Browser:
    def __init__(self, folder):
        options = webdriver.ChromeOptions()
        options.binary_location = shutil.which("chromium")
        # Chromium's sandbox does not start as root. The network namespace holds nothing but the cluster.
        for argument in ("--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-proxy-server",
                         "--disable-background-networking", "--window-size=1280,1000", f"--user-data-dir={folder / 'profile'}"):
            options.add_argument(argument)
        options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
        self.driver = webdriver.Chrome(service=Service(shutil.which("chromedriver")), options=options)

    def open(self, node, fragment=""):
        """Loads the page afresh."""
        self.driver.get("about:blank")
        self.driver.get(f"{node.client}/console{fragment}")

    def script(self, source, *arguments):
        return self.driver.execute_script(source, *arguments)

    def texts(self, selector):
        """Of the visible elements, with white space collapsed."""
        found = self.script("return [...document.querySelectorAll(arguments[0])].filter(e => e.checkVisibility()).map(e => e.innerText)", selector)
        return [" ".join(text.split()) for text in found]

    def wait(self, selector, *parts):
        """Until a visible element has all these parts in its text, which is returned."""
        try:
            return processes.wait_until(selector, lambda: next(
                (text for text in self.texts(selector) if all(part in text for part in parts)), None), PATIENCE_SECONDS, pause=0.2)
        except TimeoutError:
            raise AssertionError(f"no {selector} with {parts}: {self.texts(selector) or self.texts('body')}") from None

    def click(self, text):
        self.driver.find_element(By.XPATH, f"//*[self::a or self::button][.='{text}']").click()

    def press(self, *keys):
        webdriver.ActionChains(self.driver).send_keys(*keys).perform()

    def focused(self):
        """The accessible name of the element with the focus, which must show an outline."""
        assert self.script("return getComputedStyle(document.activeElement).outlineStyle") != "none", "the focus is not visible"
        return self.driver.switch_to.active_element.accessible_name

    def tab_to(self, name):
        passed = []
        while len(passed) < 150:
            self.press(Keys.TAB)
            if self.script("return document.activeElement !== document.body"):
                passed.append(self.focused())
                assert passed[-1], f"a control without a name follows {passed}"
                if passed[-1] == name:
                    return
        raise AssertionError(f"Tab does not reach {name}: {passed}")

    def resize(self, width, height):
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False})

    def errors(self):
        """The console's messages since the last call, apart from those of Chromium's own start page."""
        return [entry["message"] for entry in self.driver.get_log("browser") if not entry["message"].startswith("chrome")]

    def requests(self):
        """(the page's host and port, the URL) of the requests of web pages since the last call."""
        events = (json.loads(entry["message"])["message"] for entry in self.driver.get_log("performance"))
        sent = (event["params"] for event in events if event["method"] == "Network.requestWillBeSent")
        return [(urlsplit(event["documentURL"]).netloc, event["request"]["url"]) for event in sent if event["documentURL"].startswith("http")]
