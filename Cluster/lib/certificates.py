"""Certificates of an authority of its own, for clusters on this machine: made with openssl(1)."""

import subprocess
from pathlib import Path

DAYS = 3650
NAMES = "subjectAltName=DNS:localhost,IP:127.0.0.1"


class Authority:
    """Signs certificates; everything is a PEM file in `folder`."""

    def __init__(self, folder, name="ca"):
        self.folder = Path(folder)
        self.folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        self.name = name
        self.certificate = self.folder / f"{name}.pem"
        self._key = self.folder / f"{name}-key.pem"
        if not self.certificate.exists():
            self._request(name, self._key, self.certificate, "-x509", "-days", str(DAYS),
                          "-addext", "keyUsage=critical,keyCertSign,cRLSign")

    def issue(self, name, names=NAMES, days=DAYS):
        """A certificate for servers and clients: (certificate, key). An earlier one is replaced."""
        certificate, key = self.folder / f"{name}.pem", self.folder / f"{name}-key.pem"
        request, extensions = self.folder / f"{name}.csr", self.folder / f"{name}.ext"
        new = certificate.with_suffix(".new"), key.with_suffix(".new")
        self._request(name, new[1], request)
        extensions.write_text(f"{names}\nextendedKeyUsage=serverAuth,clientAuth\n")
        _openssl("x509", "-req", "-in", request, "-CA", self.certificate, "-CAkey", self._key,
                 "-set_serial", str(self._serial()), "-days", str(days), "-extfile", extensions,
                 "-out", new[0])
        request.unlink()
        extensions.unlink()
        new[1].replace(key)
        new[0].replace(certificate)
        return certificate, key

    def _serial(self):
        file = self.folder / f"{self.name}.serial"
        serial = int(file.read_text()) + 1 if file.exists() else 2
        file.write_text(str(serial))
        return serial

    def _request(self, name, key, out, *options):
        _openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                 "-subj", f"/O=Spine record store/CN={name}", "-keyout", key, "-out", out,
                 *options)
        key.chmod(0o600)


def _openssl(*words):
    result = subprocess.run(["openssl", *map(str, words)], capture_output=True, text=True,
                            stdin=subprocess.DEVNULL, timeout=120)
    if result.returncode != 0:
        raise OSError(f"openssl {words[0]}: {result.stderr.strip()}")
