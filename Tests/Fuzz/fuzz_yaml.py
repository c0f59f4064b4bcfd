"""The libFuzzer target for the YAML reader and the file of issuers."""

from pathlib import Path

INSTRUMENTED = ("YAMLReading", "AccessModel", "BearerTokens")
HARNESS = ("Tests/Fuzz/YAML/LibFuzzerEntry.swift", "Tests/Unit/YAMLReadingTests/FuzzYAML.swift")

SEEDS = (
    "a: {issuer: i, jwks: k, audiences: {fhir: a}, allow: user.all.rs, claims: {scopes: [r]}, roles: {r: 'user/Flag.r?a=b'}}\n",
    "name: n1\nurls:\n  - http://a:1\n  - 'b'\nempty:\ntls: {cert: \"\\u00e9\\n\", on: yes}  # comment\n",
    "a: &a [x, ~]\nb: &b [*a, *a]\n? c\n: {*b : 1}\n",
    "%YAML 1.1\n---\ntext: |-\n  one\n  two\nfolded: >\n  three\ntagged: !!str null\n...\n",
)


def write_seeds(corpus: Path) -> None:
    for number, seed in enumerate(SEEDS):
        for encoding in ("utf-8", "utf-16"):
            (corpus / f"seed-{number}-{encoding}").write_text(seed, encoding=encoding)
