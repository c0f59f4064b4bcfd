"""Loads the harness of the process tests (CONTRIBUTING.md)."""

from pathlib import Path

import pytest

# Assertions in the modules that tests share show their values too.
pytest.register_assert_rewrite(*{path.parent.name for path in Path(__file__).parent.glob("Tests/Process/*/*.py")})
pytest_plugins = ["Harness.fixtures", "Harness.reporting"]
