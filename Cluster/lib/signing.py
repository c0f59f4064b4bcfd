"""An invented authority for prescribers' certificates, and signed orders (docs/operations/signatures.md)."""

import base64
import hashlib
import json
import os
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Self
from urllib.parse import quote

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from .prescriptions import JSON, new_id

PREPARE = "/fhir-prescribing/FHIR/R4/$prepare"
# The SDS user ID in `prescriptions.role`, and a name.
PRESCRIBER = "555000000002_Prescriber"
NAMESPACE = 'xmlns="http://www.w3.org/2000/09/xmldsig#"'
EXCLUSIVE = 'Algorithm="http://www.w3.org/2001/10/xml-exc-c14n#"'
SIGNED_INFO = (f"<SignedInfo {NAMESPACE}><CanonicalizationMethod {EXCLUSIVE}></CanonicalizationMethod>"
               '<SignatureMethod Algorithm="http://www.w3.org/2001/04/xmldsig-more#rsa-sha256"></SignatureMethod>'
               f"<Reference><Transforms><Transform {EXCLUSIVE}></Transform></Transforms>"
               '<DigestMethod Algorithm="http://www.w3.org/2001/04/xmlenc#sha256"></DigestMethod>'
               "<DigestValue>{}</DigestValue></Reference></SignedInfo>")
USAGES = ("digital_signature", "content_commitment", "key_encipherment", "data_encipherment", "key_agreement", "key_cert_sign",
          "crl_sign", "encipher_only", "decipher_only")
PEM = serialization.Encoding.PEM


def day(offset: float) -> datetime:
    return datetime.now(UTC) + timedelta(days=offset)


def unsigned(order: JSON) -> JSON:
    return order | {"entry": [entry for entry in order["entry"] if entry["resource"]["resourceType"] != "Provenance"]}


def prepared_locally(order: JSON) -> JSON:
    """The response of `$prepare`, computed as docs/formats/prescription-signature.md says, for a client that signs many orders.

    The order may refer only to its own entries, and may have no decimal numbers.
    """
    entries = sorted((entry for entry in unsigned(order)["entry"] if entry["resource"]["resourceType"] != "MessageHeader"),
                     key=lambda entry: entry["resource"]["resourceType"])
    references = {entry["fullUrl"]: f"entry:{index}" for index, entry in enumerate(entries)}
    resources = json.loads(json.dumps([entry["resource"] for entry in entries]), object_hook=lambda members: (
        members | {"reference": references[members["reference"]]} if "reference" in members else members))
    for resource in resources:
        for owner, name in ((resource, "id"), (resource, "meta"), (resource.get("dispenseRequest", {}), "performer")):
            owner.pop(name, None)
    time = day(0).replace(microsecond=0)
    form = json.dumps(["spine-eps-order-1", int(time.timestamp()), resources, []], ensure_ascii=False, separators=(",", ":"), sort_keys=True)
    info = SIGNED_INFO.format(base64.b64encode(hashlib.sha256(form.encode()).digest()).decode())
    values = {"digest": base64.b64encode(info.encode()).decode(), "timestamp": time.isoformat(), "algorithm": "RS256"}
    return {"resourceType": "Parameters", "parameter": [{"name": name, "valueString": value} for name, value in values.items()]}


class Identity:
    """A key and its certificate, in two PEM files. Existing files are kept."""

    def __init__(self, folder: Path, name: str, issuer: "Identity | None", usages: Sequence[str],
                 days: tuple[float, float] = (-30, 3650), bits: int = 2048, private: Any = None,
                 extensions: Sequence[x509.ExtensionType] = ()) -> None:
        self.key, self.certificate = folder / f"{name}-key.pem", folder / f"{name}.pem"
        if self.certificate.exists():
            self.private: Any = serialization.load_pem_private_key(self.key.read_bytes(), None)
            self.public: x509.Certificate = x509.load_pem_x509_certificate(self.certificate.read_bytes())
            return
        self.private = private or rsa.generate_private_key(65537, bits)
        subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
        self.public = (
            x509.CertificateBuilder(extensions=[x509.Extension(each.oid, False, each) for each in extensions])
            .subject_name(subject).issuer_name(issuer.public.subject if issuer else subject)
            .public_key(self.private.public_key()).serial_number(x509.random_serial_number())
            .not_valid_before(day(days[0])).not_valid_after(day(days[1]))
            .add_extension(x509.BasicConstraints("key_cert_sign" in usages, None), critical=True)
            .add_extension(x509.KeyUsage(**{usage: usage in usages for usage in USAGES}), critical=True)
            .sign((issuer or self).private, hashes.SHA256()))
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        with open(os.open(self.key, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
            file.write(self.private.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
        temporary = self.certificate.with_suffix(".new")
        temporary.write_bytes(self.public.public_bytes(PEM))
        temporary.replace(self.certificate)


class Signer(Identity):
    def sign(self, order: JSON, prepared: JSON, intermediates: Sequence[Identity] = ()) -> JSON:
        """The order with a new Provenance. `prepared` is the response of `$prepare`."""
        def text(data: bytes) -> str:
            return base64.b64encode(data).decode()

        values = {each["name"]: each["valueString"] for each in prepared["parameter"]}
        info = base64.b64decode(values["digest"])
        value = self.private.sign(info, padding.PKCS1v15(), hashes.SHA1() if values["algorithm"] == "RS1" else hashes.SHA256())
        chain = "".join(f"<X509Certificate>{text(each.public.public_bytes(serialization.Encoding.DER))}</X509Certificate>"
                        for each in (self, *intermediates))
        xml = (f"<Signature {NAMESPACE}>{info.decode().replace(NAMESPACE, '')}\n<SignatureValue>{text(value)}</SignatureValue>"
               f"<KeyInfo><X509Data>{chain}</X509Data></KeyInfo></Signature>")
        entries = unsigned(order)["entry"]
        items = [entry for entry in entries if entry["resource"]["resourceType"] == "MedicationRequest"]
        who = items[0]["resource"]["requester"]
        provenance = {"resourceType": "Provenance", "target": [{"reference": item["fullUrl"]} for item in items],
                      "recorded": values["timestamp"], "agent": [{"who": who}], "signature": [{
                          "type": [{"system": "urn:iso-astm:E1762-95:2013", "code": "1.2.840.10065.1.12.1.1"}],
                          "when": values["timestamp"], "who": who, "data": text(xml.encode())}]}
        return order | {"entry": [*entries, {"fullUrl": f"urn:uuid:{new_id()}", "resource": provenance}]}

    def signed(self, client: Any, order: JSON) -> JSON:
        """Prepares the order through a `services.Client`, and signs it."""
        return self.sign(order, client.ok("POST", PREPARE, unsigned(order)))

    def signed_locally(self, order: JSON) -> JSON:
        return self.sign(order, prepared_locally(order))


class Authority(Identity):
    @classmethod
    def create(cls, folder: Path, name: str = "authority", issuer: Identity | None = None, **options: Any) -> Self:
        return cls(Path(folder), name, issuer, ["key_cert_sign", "crl_sign"], **options)

    def issue(self, name: str = PRESCRIBER, usages: Sequence[str] = ("content_commitment",), **options: Any) -> Signer:
        return Signer(self.key.parent, name, self, usages, **options)

    def trust(self, set_setting: Callable[[str, str], object]) -> None:
        """Names this authority, and a revocation list without entries, through a function such as `spinectl settings set`."""
        lists = self.key.with_name("revoked.pem").resolve()
        if not lists.exists():
            lists.with_suffix(".new").write_bytes(self.revocation_list())
            lists.with_suffix(".new").replace(lists)
        set_setting("eps-authorities", str(self.certificate))
        set_setting("eps-revocation-lists", quote(str(lists)))

    def revocation_list(self, revoked: Sequence[tuple[Any, ...]] = (), days: tuple[float, float] = (0, 3650),
                        extensions: Sequence[x509.ExtensionType] = ()) -> bytes:
        """In PEM. `revoked` has serial numbers, times, reasons such as keyCompromise, and in an indirect list their issuers."""
        def wrapped(*values: x509.ExtensionType) -> list[x509.Extension[x509.ExtensionType]]:
            critical = (x509.IssuingDistributionPoint, x509.DeltaCRLIndicator, x509.CertificateIssuer)
            return [x509.Extension(each.oid, isinstance(each, critical), each) for each in values]

        entries = [x509.RevokedCertificateBuilder(extensions=wrapped(
                       x509.CRLReason(x509.ReasonFlags(reason)),
                       *(x509.CertificateIssuer([x509.DirectoryName(each.public.subject)]) for each in issuer)))
                   .serial_number(serial).revocation_date(time).build() for serial, time, reason, *issuer in revoked]
        return bytes(x509.CertificateRevocationListBuilder(extensions=wrapped(*extensions), revoked_certificates=entries)
                     .issuer_name(self.public.subject).last_update(day(days[0])).next_update(day(days[1]))
                     .sign(self.private, hashes.SHA256()).public_bytes(PEM))
