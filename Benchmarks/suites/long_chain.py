"""Extends a repository's first point into a long chain with a catalogue, as the default schedule would write it."""

import hashlib
import json
import shutil
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

INTERVAL = timedelta(seconds=5)
SEGMENTS_PER_POINT = 6 * 720
CATALOGUE_INTERVAL = 256

Json = dict[str, Any]


def _store(path: Path, content: Json, key: Ed25519PrivateKey) -> str:
    """Returns the file's hash."""
    text = json.dumps(content, sort_keys=True, separators=(",", ":"))
    signer = key.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw).hex()
    file = f'{{"content":{text},"signer":"ed25519:{signer}","signature":"{key.sign(text.encode()).hex()}"}}\n'.encode()
    path.write_bytes(file)
    return hashlib.sha256(file).hexdigest()


def write(source: Path, target: Path, segments: int) -> None:
    """`source` is the repository of an idle cluster. Its point and its last segment are repeated with later times."""
    found = [json.loads(path.read_text())["content"] for path in sorted((source / "manifests").glob("*.json"))]
    templates = {content["kind"]: content for content in found}
    shutil.copytree(source / "packs", target / "packs")
    (target / "manifests").mkdir()
    (target / "catalogue").mkdir()
    key, start = Ed25519PrivateKey.generate(), datetime.fromisoformat(found[-1]["covered"])
    last = segments + -(-segments // SEGMENTS_PER_POINT)
    points: list[Json] = []
    link: Json = {}
    for sequence in range(1, last + 1):
        is_point = sequence % (SEGMENTS_PER_POINT + 1) == 1
        time, keep = ((start + sequence * INTERVAL + timedelta(days=days)).strftime("%Y-%m-%dT%H:%M:%S.%fZ") for days in (0, 35))
        content = {name: value for name, value in templates["point" if is_point else "segment"].items()
                   if name not in ("previous", "outlasting")}
        content |= {"sequence": sequence, "created": time, "covered": time, "keepUntil": keep} | ({"previous": link} if link else {})
        if is_point:
            content["archiveFrom"] = sequence
            points.append({"sequence": sequence, "keepUntil": keep, "time": time, "archiveFrom": sequence, "isScheduled": True, "segments": 0})
        else:
            points[-1]["segments"] += 1
        link = {"sequence": sequence, "keepUntil": keep, "sha256": _store(target / "manifests" / f"{sequence:012}.json", content, key)}
        if sequence % CATALOGUE_INTERVAL == 0:
            _store(target / "catalogue" / f"{999_999_999_999 - sequence:012}.json", {
                "format": "spine-catalogue", "formatVersion": 1, "head": link, "points": points, "leadingSegments": 0,
                "runs": [{"first": 1, "last": sequence, "complete": time}], "anchors": [],
                "archived": {group["name"]: group["revision"] for group in content["keyspaces"]}}, key)
