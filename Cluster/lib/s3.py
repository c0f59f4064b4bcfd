"""A MinIO server on loopback, with credentials for the roles of `Cluster/iam`."""

import base64
import json
import os
import secrets
import shutil
from pathlib import Path
from typing import Any

from . import processes
from .cluster import HOST, free_base_port, http_get

ROOT = Path(__file__).resolve().parent.parent.parent
REGION = "eu-west-2"
# No AWS tool may look for real credentials or an instance's metadata.
ISOLATED = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull, "AWS_REGION": REGION}


def program() -> str | None:
    """The server that `install_minio` put in place, or one in PATH."""
    installed = ROOT / ".build" / "minio" / "bin" / "minio"
    return str(installed) if installed.exists() else shutil.which("minio")


def new_credentials() -> dict[str, str]:
    return {"AWS_ACCESS_KEY_ID": "administrator", "AWS_SECRET_ACCESS_KEY": secrets.token_hex(16)}


class Server:
    def __init__(self, folder: Path, administrator: dict[str, str] | None = None) -> None:
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            del os.environ[name]
        os.environ.update(ISOLATED)
        self.folder = folder
        self.port = free_base_port(1)
        self.endpoint = f"http://{HOST}:{self.port}"
        self.administrator = administrator or new_credentials()
        self.kms_key = "backups:" + base64.b64encode(secrets.token_bytes(32)).decode()
        self.start()

    def start(self) -> None:
        environment = {
            "PATH": os.environ["PATH"], "HOME": str(self.folder), "MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off",
            "MINIO_BROWSER": "off", "MINIO_SITE_REGION": REGION, "MINIO_KMS_SECRET_KEY": self.kms_key,
            "MINIO_ROOT_USER": self.administrator["AWS_ACCESS_KEY_ID"],
            "MINIO_ROOT_PASSWORD": self.administrator["AWS_SECRET_ACCESS_KEY"]}
        command = [program(), "server", self.folder / "data", "--address", f"{HOST}:{self.port}",
                   "--console-address", f"{HOST}:{self.port + 1}"]
        self.process = processes.start_owned(command, self.folder / "log", environment)
        processes.wait_until("the S3 server", self.is_ready, 120)

    def is_ready(self) -> bool:
        try:
            http_get(f"{self.endpoint}/minio/health/cluster", 2)
        except OSError:
            return False
        return True

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    def client(self, credentials: dict[str, str] | None = None, service: str = "s3") -> Any:
        """A boto3 client, by default the administrator's."""
        import boto3
        from botocore.config import Config

        chosen = credentials or self.administrator
        return boto3.client(
            service, endpoint_url=self.endpoint, region_name=REGION, config=Config(proxies={}),
            aws_access_key_id=chosen["AWS_ACCESS_KEY_ID"], aws_secret_access_key=chosen["AWS_SECRET_ACCESS_KEY"],
            aws_session_token=chosen.get("AWS_SESSION_TOKEN"))

    def create_bucket(self, bucket: str, locks: bool = True) -> None:
        self.client().create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=locks,
                                    CreateBucketConfiguration={"LocationConstraint": REGION})

    def role(self, name: str, bucket: str, prefix: str, *others: tuple[str, str, str]) -> dict[str, str]:
        """Temporary credentials that allow what `Cluster/iam/NAME.json` does, and what `others` do, as environment variables."""
        def read(name: str, bucket: str, prefix: str) -> Any:
            text = (ROOT / "Cluster" / "iam" / f"{name}.json").read_text()
            return json.loads(text.replace("BUCKET", bucket).replace("PREFIX", prefix))

        policy = read(name, bucket, prefix)
        policy["Statement"] += [each for other in others for each in read(*other)["Statement"]]
        # MinIO rejects a policy with these keys. The S3 test checks that Spine's requests would meet the conditions.
        # It also takes at most 2,048 characters, so the names and spaces go.
        policy["Statement"] = [statement for statement in policy["Statement"]
                               if statement.pop("Sid") not in ("NeverOverwrite", "NoMultipartUploads")]
        granted = self.client(service="sts").assume_role(
            RoleArn=f"arn:aws:iam::000000000000:role/{name}", RoleSessionName=name, Policy=json.dumps(policy, separators=(",", ":")),
            DurationSeconds=7200)["Credentials"]
        return {"AWS_ACCESS_KEY_ID": granted["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": granted["SecretAccessKey"],
                "AWS_SESSION_TOKEN": granted["SessionToken"]}

    def url(self, bucket: str, prefix: str) -> str:
        return f"s3://{bucket}/{prefix}?endpoint={self.endpoint}"
