"""The data of the FHIR benchmark: copies of transaction bundles under new ids, as NDJSON files."""

import hashlib
import itertools
import json
import re
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from lib import patients

UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
GENERATED_PATIENTS = 1000
READS_MAX = 20_000
SEARCHED_PATIENTS_MAX = 30

Json = dict[str, Any]


@dataclass
class Dataset:
    """One file for each copy of a bundle. A larger dataset begins with the files of a smaller one."""

    folder: Path
    resources: int = 0
    json_bytes: int = 0
    # Paths of resources, spread evenly over the files.
    reads: list[str] = field(default_factory=list)
    # By kind of search: the query, and its number of matches.
    searches: dict[str, dict[str, int]] = field(default_factory=lambda: {"code": {}, "date": {}})
    observation: bytes = b""
    # The Patient of median size.
    patient: bytes = b""

    def add_searches(self, resources: list[Json]) -> None:
        """The patient's most frequent code, and latest year."""
        observations = [each for each in resources if each["resourceType"] == "Observation"]
        if not observations:
            return
        patient = observations[0]["subject"]["reference"]
        observations = [each for each in observations if each["subject"]["reference"] == patient]
        codes = Counter("{system}|{code}".format(**coding) for each in observations
                        for coding in each["code"]["coding"])
        dates = [each["effectiveDateTime"] for each in observations]
        years = Counter(date[:4] for date in dates)
        code, count = codes.most_common(1)[0]
        self.searches["code"][f"Observation?{urlencode({'patient': patient, 'code': code})}"] = count
        # The count must not depend on the time zone of the search.
        if not any(date[5:10] in ("01-01", "12-31") for date in dates):
            self.searches["date"][f"Observation?patient={patient}&date={max(years)}"] = years[max(years)]
        self.observation = self.observation or compact(observations[0]).encode()


def compact(resource: Json) -> str:
    return json.dumps(resource, separators=(",", ":"), ensure_ascii=False)


def templates(source: Path | None) -> list[list[str]]:
    """The resources of each bundle as lines, with ids and relative references in place of `urn:uuid:`."""
    texts = ([path.read_bytes() for path in sorted(source.glob("*.json"))] if source
             else [patients.bundle(seed) for seed in range(GENERATED_PATIENTS)])
    bundles = [json.loads(text)["entry"] for text in texts]
    kinds = {entry["fullUrl"]: entry["resource"]["resourceType"] for bundle in bundles for entry in bundle}

    def relative(match: re.Match[str]) -> str:
        return f'"reference":"{kinds[match[1]]}/{match[2]}"' if match[1] in kinds else match[0]

    reference = re.compile(f'"reference":"(urn:uuid:({UUID.pattern}))"')
    return [[reference.sub(relative, compact({**entry["resource"], "id": entry["fullUrl"].removeprefix("urn:uuid:")}))
             for entry in bundle] for bundle in bundles]


def renamed(line: str, copy: int) -> str:
    def new(match: re.Match[str]) -> str:
        text = hashlib.sha256(f"{copy}{match[0]}".encode()).hexdigest()
        return f"{text[:8]}-{text[8:12]}-4{text[13:16]}-8{text[17:20]}-{text[20:32]}"

    return UUID.sub(new, line)


def write(folder: Path, bundles: list[list[str]], size: int) -> Dataset:
    """Exactly `size` distinct resources. A resource that several bundles contain is written once in each copy."""
    seen: set[tuple[str, str]] = set()
    distinct: list[list[str]] = []
    people: list[bytes] = []
    for bundle in bundles:
        distinct.append([])
        for line in bundle:
            resource = json.loads(line)
            if (key := (resource["resourceType"], resource["id"])) not in seen:
                seen.add(key)
                distinct[-1].append(line)
                if key[0] == "Patient":
                    people.append(line.encode())
    folder.mkdir(parents=True)
    data, stride = Dataset(folder), -(-size // READS_MAX)
    data.patient = sorted(people, key=len)[len(people) // 2] if people else b""
    for number, bundle in enumerate(itertools.cycle(distinct)):
        if data.resources == size:
            break
        lines = [renamed(line, number // len(distinct)) for line in bundle[:size - data.resources]]
        if not lines:
            continue
        data.json_bytes += (folder / f"{number:07}.ndjson").write_bytes("\n".join([*lines, ""]).encode()) - len(lines)
        data.reads += ["{resourceType}/{id}".format(**json.loads(line))
                       for line in lines[-data.resources % stride::stride]]
        data.resources += len(lines)
        # A bundle that was cut short has more matches in a larger dataset.
        if len(lines) == len(bundle) and len(data.searches["code"]) < SEARCHED_PATIENTS_MAX:
            data.add_searches([json.loads(line) for line in lines])
    return data
