"""Writes invented releases of SNOMED CT (RF2) and dm+d: a small sample, and one with the UK edition's shape.

Every identifier is invented, apart from those that RF2's structure needs and four products of dm+d, which is public sector
information licensed under the Open Government Licence v3.0.
To write a large one: python3 Cluster/lib/terminology.py release.zip --concepts 1200000
"""

import argparse
import functools
import itertools
import random
import tempfile
import uuid
import zipfile
from pathlib import Path
from typing import Self, TextIO
from xml.sax.saxutils import escape

SNOMED_SYSTEM = "http://snomed.info/sct"
DMD_SYSTEM = "https://dmd.nhs.uk"
NAMESPACE = "9999999"

ROOT = "138875005"
IS_A = "116680003"
SAME_AS = "900000000000527005"
REPLACED_BY = "900000000000526001"
GB_ENGLISH = "900000000000508004"
NHS_ENGLISH = "999001261000000100"
CORE_MODULE = "900000000000207008"
UK_MODULE = "83821000000107"

# The products of the dihedral group D5, and Verhoeff's permutation of the digits.
_PRODUCTS = [[(a + b if a < 5 else a - b) % 5 + (0 if (a < 5) == (b < 5) else 5) for b in range(10)] for a in range(10)]
_PERMUTATION = (1, 5, 7, 6, 2, 8, 3, 0, 9, 4)


@functools.cache
def _verhoeff(digits: str, position: int) -> int:
    """The product of digits of which the last is at this position from the right."""
    product = 0
    for offset, digit in enumerate(map(int, reversed(digits))):
        for _ in range((position + offset) % 8):
            digit = _PERMUTATION[digit]
        product = _PRODUCTS[product][digit]
    return product


def sctid(item: int, partition: str = "10") -> str:
    """An identifier in the test namespace. The partition is 10 for a concept, 11 for a description and 12 for a relationship."""
    digits, suffix = str(item), NAMESPACE + partition
    product = _PRODUCTS[_PRODUCTS[_verhoeff(suffix, 1)][_verhoeff(digits[-4:], 10)]][_verhoeff(digits[:-4], 14)]
    return f"{digits}{suffix}{_PRODUCTS[product].index(0)}"


SAMPLE_DATE = "20260101"
MODULE, METADATA, CAUSATIVE_AGENT, REFERENCE_SET = map(sctid, range(1, 5))
SUBSTANCE, PENICILLIN, AMOXICILLIN, FLUCLOXACILLIN, PEANUT, MORPHINE = map(sctid, range(10, 16))
FINDING, ASTHMA, ALLERGIC_ASTHMA, DIABETES, TYPE_2_DIABETES, PENICILLIN_ALLERGY, RASH = map(sctid, range(20, 27))
RETIRED_AMOXICILLIN = sctid(30)  # This is the SAME AS amoxicillin.
RETIRED_WITHOUT_SUCCESSOR = sctid(31)
NEW_PENICILLIN = sctid(32)  # Only the sample with `extra_concept` has this child of penicillin.
REFERENCE_SET_MEMBERS = (ASTHMA, TYPE_2_DIABETES)
# The morphine products are in Schedule 2, and the amoxicillin products are not controlled.
MORPHINE_VTM, MORPHINE_VMP, MORPHINE_AMP, MORPHINE_VMPP, MORPHINE_AMPP, MORPHINE_PREVIOUS_VMP = map(sctid, range(40, 46))
(AMOXICILLIN_VTM, AMOXICILLIN_VMP, AMOXICILLIN_AMP, AMOXICILLIN_VMPP, AMOXICILLIN_AMPP,
 AMOXICILLIN_PREVIOUS_VMP) = map(sctid, range(50, 56))
SUPPLIER = sctid(60)
# The sample's prescriptions are for these VMPs, which are not controlled.
MEDICINES = (("39732311000001104", "Amoxicillin 250mg capsules"), ("322237000", "Paracetamol 500mg soluble tablets"),
             ("324252006", "Azithromycin 250mg capsules"), ("317971007", "Furosemide 20mg tablets"))

_MEMBER = "refsetId referencedComponentId"
_FILES = {
    "concept": ("Terminology/sct2_Concept_{}", "definitionStatusId"),
    "description": ("Terminology/sct2_Description_{}-en", "conceptId languageCode typeId term caseSignificanceId"),
    "relationship": ("Terminology/sct2_Relationship_{}",
                     "sourceId destinationId relationshipGroup typeId characteristicTypeId modifierId"),
    "concrete": ("Terminology/sct2_RelationshipConcreteValues_{}",
                 "sourceId value relationshipGroup typeId characteristicTypeId modifierId"),
    "language": ("Refset/Language/der2_cRefset_Language{}-en", f"{_MEMBER} acceptabilityId"),
    "simple": ("Refset/Content/der2_Refset_Simple{}", _MEMBER),
    "association": ("Refset/Content/der2_cRefset_Association{}", f"{_MEMBER} targetComponentId"),
    "map": ("Refset/Map/der2_iisssciRefset_ExtendedMap{}",
            f"{_MEMBER} mapGroup mapPriority mapRule mapAdvice mapTarget correlationId mapBlock"),
    "dependency": ("Refset/Metadata/der2_ssRefset_ModuleDependency{}", f"{_MEMBER} sourceEffectiveTime targetEffectiveTime"),
}


class Snapshot:
    """Writes the files of an RF2 snapshot. New rows get the current `module` and `time`."""

    def __init__(self, folder: Path, date: str, module: str, dialects: tuple[str, ...], seed: int = 0) -> None:
        self.time, self.module, self.dialects = date, module, dialects
        self._random = random.Random(seed)
        self._items = itertools.count(1000)
        self._files: dict[str, TextIO] = {}
        for kind, (name, columns) in _FILES.items():
            path = folder / "Snapshot" / f"{name.format('MONOSnapshot')}_GB_{date}.txt"
            path.parent.mkdir(parents=True, exist_ok=True)
            self._files[kind] = path.open("w", encoding="utf-8", newline="")
            self._files[kind].write(f"id effectiveTime active moduleId {columns}\r\n".replace(" ", "\t"))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for file in self._files.values():
            file.close()

    def _row(self, kind: str, identifier: str, active: bool, rest: str) -> None:
        self._files[kind].write(f"{identifier}\t{self.time}\t{active:d}\t{self.module}\t{rest}\r\n")

    def concept(self, code: str, term: str, tag: str, *parents: str, active: bool = True) -> None:
        self._row("concept", code, active, "900000000000073002" if len(parents) > 1 else "900000000000074008")
        self.description(code, f"{term} ({tag})", "900000000000003001", preferred=True)
        self.description(code, term, preferred=True)
        for parent in parents:
            self.relationship(code, IS_A, parent, active=active)

    def description(self, code: str, term: str, kind: str = "900000000000013009", *, preferred: bool = False,
                    active: bool = True) -> None:
        identifier = sctid(next(self._items), "11")
        self._row("description", identifier, active, f"{code}\ten\t{kind}\t{term}\t900000000000448009")
        for dialect in self.dialects:
            self.member("language", dialect, identifier, "900000000000548007" if preferred else "900000000000549004",
                        active=active)

    def relationship(self, source: str, kind: str, value: str, group: int = 0, *, active: bool = True) -> None:
        self._row("concrete" if value[0] == "#" else "relationship", sctid(next(self._items), "12"), active,
                  f"{source}\t{value}\t{group}\t{kind}\t900000000000011006\t900000000000451002")

    def member(self, kind: str, *fields: str, active: bool = True) -> None:
        self._row(kind, str(uuid.UUID(int=self._random.getrandbits(128))), active, "\t".join(fields))

    def dependency(self, target: str) -> None:
        self.member("dependency", "900000000000534007", target, self.time, self.time)


def sample_version(date: str = SAMPLE_DATE) -> str:
    """The version of the sample's SNOMED CT. That of its dm+d is the date."""
    return f"{SNOMED_SYSTEM}/{MODULE}/version/{date}"


def write_sample(folder: Path, date: str = SAMPLE_DATE, *, extra_concept: bool = False) -> Path:
    """Writes the sample into the subfolders `snomed` and `dmd` of a folder, and returns it. It replaces an earlier sample."""
    # Files of another date have other names. The check spares a real release in the same folder.
    if any(MODULE in path.read_text("utf-8") for path in folder.glob("snomed/Snapshot/*/sct2_Concept_*.txt")):
        for earlier in [*folder.glob("snomed/Snapshot/**/*MONOSnapshot*.txt"), *folder.glob("dmd/f_*.xml")]:
            earlier.unlink()
    with Snapshot(folder / "snomed", date, MODULE, (GB_ENGLISH,)) as rf2:
        rf2.dependency(MODULE)
        rf2.concept(ROOT, "Sample concept", "root")
        for tag, concepts in {
            "metadata": [(METADATA, "Sample metadata", ROOT), (MODULE, "Sample module", METADATA),
                         (IS_A, "Is a", METADATA), (CAUSATIVE_AGENT, "Caused by", METADATA),
                         (SAME_AS, "Same as", METADATA), (GB_ENGLISH, "British English", METADATA),
                         (REFERENCE_SET, "Long-term conditions", METADATA)],
            "substance": [(SUBSTANCE, "Substance", ROOT), (PENICILLIN, "Penicillin", SUBSTANCE),
                          (AMOXICILLIN, "Amoxicillin", PENICILLIN), (FLUCLOXACILLIN, "Flucloxacillin", PENICILLIN),
                          (PEANUT, "Peanut", SUBSTANCE), (MORPHINE, "Morphine", SUBSTANCE)],
            "finding": [(FINDING, "Finding", ROOT), (ASTHMA, "Asthma", FINDING),
                        (ALLERGIC_ASTHMA, "Allergic asthma", ASTHMA), (DIABETES, "Diabetes", FINDING),
                        (TYPE_2_DIABETES, "Type 2 diabetes", DIABETES), (RASH, "Rash", FINDING),
                        (PENICILLIN_ALLERGY, "Allergy to penicillin", FINDING)],
        }.items():
            for code, term, parent in concepts:
                rf2.concept(code, term, tag, parent)
        rf2.description(AMOXICILLIN, "Amoxycillin")
        rf2.relationship(PENICILLIN_ALLERGY, CAUSATIVE_AGENT, PENICILLIN, 1)
        rf2.concept(RETIRED_AMOXICILLIN, "Amoxicillin, old entry", "substance", PENICILLIN, active=False)
        rf2.member("association", SAME_AS, RETIRED_AMOXICILLIN, AMOXICILLIN)
        rf2.concept(RETIRED_WITHOUT_SUCCESSOR, "Antibiotic, not otherwise specified", "substance", SUBSTANCE, active=False)
        for code in REFERENCE_SET_MEMBERS:
            rf2.member("simple", REFERENCE_SET, code)
        if extra_concept:
            rf2.concept(NEW_PENICILLIN, "Novicillin", "substance", PENICILLIN)
    _write_sample_dmd(folder / "dmd", date)
    return folder


def _record(name: str, **fields: str) -> str:
    return f"<{name}>\n" + "".join(f"  <{key}>{escape(value)}</{key}>\n" for key, value in fields.items()) + f"</{name}>\n"


def _write_sample_dmd(folder: Path, date: str) -> None:
    parts = dict.fromkeys(("VTM", "ING", "VMPS", "VIRTUAL_PRODUCT_INGREDIENT", "CONTROL_DRUG_INFO", "AMPS", "VMPPS", "AMPPS"), "")
    for name, product, category, substance, (vtm, vmp, amp, vmpp, ampp, previous) in (
        ("Morphine", "Morphine 10mg tablets", "0002", MORPHINE,
         (MORPHINE_VTM, MORPHINE_VMP, MORPHINE_AMP, MORPHINE_VMPP, MORPHINE_AMPP, MORPHINE_PREVIOUS_VMP)),
        ("Amoxicillin", "Amoxicillin 500mg capsules", "0000", AMOXICILLIN,
         (AMOXICILLIN_VTM, AMOXICILLIN_VMP, AMOXICILLIN_AMP, AMOXICILLIN_VMPP, AMOXICILLIN_AMPP, AMOXICILLIN_PREVIOUS_VMP)),
    ):
        parts["VTM"] += _record("VTM", VTMID=vtm, NM=name)
        parts["ING"] += _record("ING", ISID=substance, NM=name)
        parts["VMPS"] += _record("VMP", VPID=vmp, VPIDPREV=previous, VTMID=vtm, NM=product)
        parts["VIRTUAL_PRODUCT_INGREDIENT"] += _record("VPI", VPID=vmp, ISID=substance)
        parts["CONTROL_DRUG_INFO"] += _record("CONTROL_INFO", VPID=vmp, CATCD=category)
        parts["AMPS"] += _record("AMP", APID=amp, VPID=vmp, NM=product, DESC=f"{product} (Sample Ltd)", SUPPCD=SUPPLIER)
        parts["VMPPS"] += _record("VMPP", VPPID=vmpp, NM=f"{product} 28", VPID=vmp)
        parts["AMPPS"] += _record("AMPP", APPID=ampp, NM=f"{product} (Sample Ltd) 28", VPPID=vmpp, APID=amp)
    for vmp, product in MEDICINES:
        moiety = {"VTMID": AMOXICILLIN_VTM} if product.startswith("Amoxicillin") else {}
        parts["VMPS"] += _record("VMP", VPID=vmp, **moiety, NM=product)
        parts["CONTROL_DRUG_INFO"] += _record("CONTROL_INFO", VPID=vmp, CATCD="0000")
    parts["SUPPLIER"] = _record("INFO", CD=SUPPLIER, DESC="Sample Ltd")
    parts["CONTROL_DRUG_CATEGORY"] = (_record("INFO", CD="0000", DESC="No Controlled Drug Status")
                                      + _record("INFO", CD="0002", DESC="Schedule 2 (CD)"))

    def lists(*names: str) -> str:
        return "".join(f"<{name}>\n{parts[name]}</{name}>\n" for name in names)

    folder.mkdir(parents=True, exist_ok=True)
    for kind, root, content in (
        ("lookup", "LOOKUP", lists("CONTROL_DRUG_CATEGORY", "SUPPLIER")),
        ("ingredient", "INGREDIENT_SUBSTANCES", parts["ING"]),
        ("vtm", "VIRTUAL_THERAPEUTIC_MOIETIES", parts["VTM"]),
        ("vmp", "VIRTUAL_MED_PRODUCTS", lists("VMPS", "VIRTUAL_PRODUCT_INGREDIENT", "CONTROL_DRUG_INFO")),
        ("amp", "ACTUAL_MEDICINAL_PRODUCTS", lists("AMPS")),
        ("vmpp", "VIRTUAL_MED_PRODUCT_PACK", lists("VMPPS")),
        ("ampp", "ACTUAL_MEDICINAL_PROD_PACKS", lists("AMPPS")),
    ):
        (folder / f"f_{kind}2_3{date[6:]}{date[4:6]}{date[2:4]}.xml").write_text(
            f'<?xml version="1.0" encoding="utf-8"?>\n<{root}>\n{content}</{root}>\n', encoding="utf-8")


# The top concepts of a generated release, each with its share of the concepts in per cent.
_SHARES = {"product": 36, "disorder": 17, "procedure": 11, "physical object": 10, "finding": 7, "body structure": 5,
           "organism": 4, "substance": 4, "observable entity": 3, "qualifier value": 2, "situation": 1}
TOP_CONCEPTS = {tag: sctid(100 + index) for index, tag in enumerate(_SHARES)}
_COMMON = ("of and with in to left right tablets due by oral for structure acute chronic solution injection disease "
           "capsules upper lower primary pain fracture artery skin joint infection syndrome level test care")
_STEMS = ("cardi neph hepat gastr oste arthr derm neur pulmon angi cyst enter myel lymph thromb chol bronch cerebr "
          "retin my haem pharyng col splen aden fibr lip vas ren ot rhin cost sarc meth chlor sulf benz amin prop "
          "eth flu cef tri dex keto uro xyl zo ibu warf quin jejun")
_ENDINGS = "itis osis oma ectomy al ic opathy oplasty ine ide ate ol ase ium us a ography oid"


def generated_code(index: int) -> str:
    """The code of a generated release's concept, for an index below its number of concepts."""
    return sctid(1000 + index)


def write_generated(path: Path, concepts: int = 1_200_000, seed: int = 1, date: str = SAMPLE_DATE) -> None:
    """Writes a zipped release with the UK edition's shape. It has 2.9 descriptions for each concept."""
    with tempfile.TemporaryDirectory(dir=path.parent) as scratch:
        folder = Path(scratch) / f"SnomedCT_MonolithRF2_PRODUCTION_{date}T120000Z"
        with Snapshot(folder, date, UK_MODULE, (GB_ENGLISH, NHS_ENGLISH), seed) as rf2:
            _generate(rf2, concepts, random.Random(f"content {seed}"))
        with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
            for file in sorted(folder.rglob("*.txt")):
                archive.write(file, file.relative_to(scratch))


def _generate(rf2: Snapshot, count: int, chance: random.Random) -> None:
    stems, endings = _STEMS.split(), _ENDINGS.split()
    words = _COMMON.split() + [
        f"{chance.randint(1, 2000)}{chance.choice(('mg', 'ml', 'cm'))}" if chance.random() < 0.05
        else "o".join(chance.choices(stems, k=1 + (rank > 300) + (rank > 20_000))) + chance.choice(endings)
        for rank in range(count // 8 + 100)]

    def some_words(number: int) -> list[str]:
        """Draws words by Zipf's law."""
        return [words[int(len(words) ** chance.random()) - 1] for _ in range(number)]

    def early(items: list[int]) -> int:
        return items[int(len(items) * chance.random() ** 4)]

    rf2.dependency(CORE_MODULE)
    rf2.concept(ROOT, "Generated concept", "root")
    rf2.concept(METADATA, "Metadata", "metadata", ROOT)
    attributes, sets = [sctid(200 + n) for n in range(60)], [sctid(300 + n) for n in range(400)]
    for code in (CORE_MODULE, UK_MODULE, IS_A, SAME_AS, REPLACED_BY, GB_ENGLISH, NHS_ENGLISH, *attributes, *sets):
        rf2.concept(code, " ".join(some_words(3)).capitalize(), "metadata", METADATA)
    for tag, code in TOP_CONCEPTS.items():
        rf2.concept(code, tag.capitalize(), tag, ROOT)
    times = [f"{year}{month:02}01" for year in range(2002, int(rf2.time[:4])) for month in range(1, 13)] or [rf2.time]

    # The nodes are the active concepts. Each has a code, a first parent, children and the words of its term.
    codes = list(TOP_CONCEPTS.values())
    first_parents = list(range(len(codes)))
    children: list[list[int]] = [[] for _ in codes]
    terms: list[list[str]] = [[] for _ in codes]
    branches = {tag: [node] for node, tag in enumerate(TOP_CONCEPTS)}
    for index, tag in enumerate(chance.choices(list(_SHARES), list(_SHARES.values()), k=count)):
        code, branch = generated_code(index), branches[tag]
        rf2.time, rf2.module = chance.choice(times), chance.choice((CORE_MODULE, UK_MODULE))
        parent = chance.choice(branch)
        parents = {parent}
        # Most further parents are cousins, and some are general concepts elsewhere in the branch.
        for _ in range(chance.choice((0, 0, 0, 0, 1, 1, 2, 3))):
            other = first_parents[first_parents[parent]]
            for _ in range(2):
                other = chance.choice(children[other] or [other])
            parents.add(early(branch[:2000]) if chance.random() < 0.2 else other)
        term = some_words(chance.randint(1, 3)) + terms[parent][:chance.randint(1, 5)]
        active = chance.random() < 0.75
        rf2.concept(code, " ".join(term).capitalize(), tag, *(codes[each] for each in sorted(parents)), active=active)
        for _ in range(chance.choice((0, 0, 0, 0, 0, 1, 1, 1, 2, 2, 4))):
            rf2.description(code, " ".join(term[1:] + some_words(1)).capitalize(), active=chance.random() < 0.8)
        for number in range(chance.choice((0, 1, 2, 3, 5, 7))):
            value = f"#{chance.randint(1, 500)}" if chance.random() < 0.05 else codes[int(len(codes) * chance.random() ** 4)]
            rf2.relationship(code, attributes[int(60 * chance.random() ** 3)], value, number // 2,
                             active=active and chance.random() < 0.7)
        if not active:
            if chance.random() < 0.8:
                rf2.member("association", chance.choice((SAME_AS, REPLACED_BY)), code, codes[parent])
            continue
        if chance.random() < 0.7:
            rf2.member("simple", sets[1 + int(399 * chance.random() ** 4)], code)
        for group in range(1, chance.randint(2, 8) if tag in ("disorder", "finding", "procedure") else 0):
            target = f"{chr(65 + chance.randrange(26))}{chance.randrange(600):03}"
            rf2.member("map", sets[0], code, str(group), "1", "", f"ALWAYS {target}", target, METADATA, "1")
        branch.append(len(codes))
        children[parent].append(len(codes))
        codes.append(code)
        first_parents.append(parent)
        children.append([])
        terms.append(term)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Writes an invented, zipped release with the UK edition's shape.")
    parser.add_argument("path", type=Path)
    parser.add_argument("--sample", action="store_true", help="write the small sample into the folder PATH instead")
    parser.add_argument("--concepts", type=int, default=1_200_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    if options.sample:
        write_sample(options.path)
    else:
        write_generated(options.path, options.concepts, options.seed)
