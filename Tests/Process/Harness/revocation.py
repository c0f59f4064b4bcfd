"""Certificate revocation lists for tests, made with openssl(1)."""

import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

CONFIG = """
[ca]
default_ca = own
[own]
database = index
unique_subject = no
default_md = sha256
default_crl_days = 1
[people]
issuingDistributionPoint = critical,onlyuser:TRUE
[authorities]
issuingDistributionPoint = critical,onlyCA:TRUE
[delta]
2.5.29.27 = critical,DER:02:01:01
"""


def make_list(authority: Path, revoked: Sequence[Path] = (), options: Sequence[str] = (), der: bool = False) -> bytes:
    """A list signed by `authority`, NAME.pem with NAME-key.pem beside it. `options` go to `openssl ca -gencrl`."""
    with tempfile.TemporaryDirectory() as folder:
        def openssl(*words: object) -> bytes:
            got = subprocess.run(["openssl", *map(str, words)], cwd=folder, capture_output=True,
                                 stdin=subprocess.DEVNULL, timeout=60, check=False)
            if got.returncode != 0:
                raise OSError(f"openssl {words[0]}: {got.stderr.decode().strip()}")
            return got.stdout

        (Path(folder) / "config").write_text(CONFIG)
        (Path(folder) / "index").touch()
        key = authority.with_name(f"{authority.stem}-key.pem")
        signer = ["ca", "-config", "config", "-cert", authority, "-keyfile", key]
        for certificate in revoked:
            openssl(*signer, "-revoke", certificate, "-crl_reason", "keyCompromise")
        openssl(*signer, "-gencrl", "-out", "list", *options)
        return openssl("crl", "-in", "list", "-outform", "DER" if der else "PEM")


def replace(path: Path, content: bytes) -> None:
    """Atomically, so that a server never reads half of it."""
    new = path.with_name(f"{path.name}.new")
    new.write_bytes(content)
    new.replace(path)
