"""What the process tests share: fixtures, one cluster class, and named checks."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
