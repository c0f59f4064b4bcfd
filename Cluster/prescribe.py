"""`Cluster/run prescribe`: prepares, signs, orders and releases an invented prescription in a cluster of `up --secure`."""

import argparse
import random
import ssl
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent))
from lib import prescriptions, sample, services
from lib.cluster import ClusterError
from lib.secured import SecuredCluster
from up import DEFAULT_DIR, reopen


def prescribe(cluster: SecuredCluster, tampers: bool) -> None:
    signer = cluster.prescriber()
    if not signer:
        raise ClusterError("this cluster has no authority for prescribers: start a new one")
    token = cluster.fhir_token(f"{sample.SCOPES['prescriber']} {sample.SCOPES['dispenser']}")
    client = services.Client(cluster.nodes, token, ssl.create_default_context(cafile=cluster.certificates / "ca.pem"))
    new = prescriptions.Prescription(prescriptions.prescription_id(random.getrandbits(44), sample.PRACTICE), sample.NUMBERS[0],
                                     person=sample.PEOPLE[0])
    order = signer.signed(client, new.order())
    print(f"Signed {new.id} for 28 tablets, with {signer.key}")
    if tampers:
        prescriptions.first_item(order)["dispenseRequest"]["quantity"]["value"] = 280
        print("Changed the quantity to 280")
        print("Refused:", client.refused(prescriptions.PRESCRIBE, order, "INVALID_VALUE")["issue"][0]["diagnostics"])
        return
    for issue in client.ok("POST", prescriptions.PRESCRIBE, order)["issue"]:
        print(issue.get("diagnostics", "Ordered"))
    response = client.ok("POST", prescriptions.RELEASE, new.release(sample.PHARMACY))
    print("The pharmacy got it in", *(part["name"] for part in response["parameter"] if part["resource"]["total"]))


def main() -> None:
    parser = argparse.ArgumentParser(prog="Cluster/run prescribe", description=__doc__)
    parser.add_argument("--bin", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--dir", type=Path, default=DEFAULT_DIR, help="as for up")
    parser.add_argument("--tamper", action="store_true", help="change the quantity after signing")
    options = parser.parse_args()
    try:
        cluster = reopen(options.dir, options.bin / "spined")
        if not isinstance(cluster, SecuredCluster) or not any(node.running() for node in cluster.nodes):
            raise ClusterError(f"no secured cluster runs in {options.dir}: run `Cluster/run up --secure`")
        prescribe(cluster, options.tamper)
    except (ClusterError, OSError) as error:
        sys.exit(f"Cluster/run prescribe: {error}")


if __name__ == "__main__":
    main()
