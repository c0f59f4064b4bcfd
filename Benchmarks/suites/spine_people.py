"""The population of the Spine benchmark: invented people from a seed. A smaller one is the start of a larger one."""

import datetime
import functools
import hashlib
import itertools
import math
import random
from bisect import bisect
from collections.abc import Iterable, Iterator
from pathlib import Path

from . import spine_names

# Each of the ten million prefixes 9xxxxxxx has at least nine valid NHS numbers.
ROWS, COLUMNS = 9_000, 10_000
SIZE_MAX = ROWS * COLUMNS
# People who share a birth date, as in England. A smaller population has fewer dates, so its searches are as wide.
COHORT = 2_200
# Has no factor in common with COHORT.
COHORT_STRIDE = 1_361
# Zipf-Mandelbrot distributions: the number of names, and the offset in the weight 1 / (rank + offset). The most
# common family name gets 1.2% of the people, and the most common given name 2.9% of its gender.
FAMILY_NAMES = (100_000, 8)
GIVEN_NAMES = (5_000, 4)
LAST_BIRTH_YEAR = 2025
PRACTICES = 6_500
TOWNS = [("Leeds", "West Yorkshire", "LS"), ("Birmingham", "West Midlands", "B"), ("London", "Greater London", "SE"),
         ("Manchester", "Greater Manchester", "M"), ("Bristol", "Avon", "BS"), ("Norwich", "Norfolk", "NR"),
         ("Exeter", "Devon", "EX"), ("Carlisle", "Cumbria", "CA"), ("Reading", "Berkshire", "RG"),
         ("Leicester", "Leicestershire", "LE"), ("Liverpool", "Merseyside", "L"), ("Canterbury", "Kent", "CT")]
STREET_KINDS = ["Road", "Street", "Lane", "Close", "Avenue", "Drive", "Way"]
POSTCODE_UNITS = ["".join(pair) for pair in itertools.product("ABDEFGHJLNPQRSTUWXYZ", repeat=2)]

UK_CORE = "https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-"
CODE_SYSTEM = "https://fhir.hl7.org.uk/CodeSystem/UKCore-"
SECURITY = '{"system":"http://terminology.hl7.org/CodeSystem/v3-Confidentiality","code":"U","display":"unrestricted"}'
VERIFIED = (f'{{"url":"{UK_CORE}NHSNumberVerificationStatus","valueCodeableConcept":{{"coding":[{{"system":'
            f'"{CODE_SYSTEM}NHSNumberVerificationStatus","code":"01","display":"Number present and verified"}}]}}}}')
PAF_KEY = (f'"url":"{UK_CORE}AddressKey","extension":[{{"url":"type","valueCoding":{{"system":'
           f'"{CODE_SYSTEM}AddressKeyType","code":"PAF"}}}}')


def shuffled(people: range) -> Iterator[int]:
    """Each once, with neighbours far apart. A load in the order of the indexes would be sorted by birth date."""
    count = len(people)
    stride = next(each for each in itertools.count(round(count * 0.618034)) if math.gcd(each, count) == 1)
    return (people[index * stride % count] for index in range(count))


class Names:
    def __init__(self, common: list[str], endings: list[str], shape: tuple[int, int], chance: random.Random) -> None:
        count, offset = shape
        self.all = spine_names.vocabulary(common, endings, count, chance)
        self.cumulative = list(itertools.accumulate(1 / (rank + offset) for rank in range(1, count + 1)))

    def at(self, quantile: float) -> str:
        return self.all[bisect(self.cumulative, quantile * self.cumulative[-1])]


class Population:
    """A person is an index below SIZE_MAX, from which every detail is computed. Memory does not depend on the size."""

    def __init__(self, seed: int) -> None:
        chance, self.seed = random.Random(f"{seed} people"), seed
        self.families = Names(spine_names.FAMILIES, spine_names.FAMILY_ENDINGS, FAMILY_NAMES, chance)
        self.givens = {gender: Names(common, spine_names.GIVEN_ENDINGS[gender], GIVEN_NAMES, chance)
                       for gender, common in spine_names.GIVENS.items()}
        last, days = datetime.date(LAST_BIRTH_YEAR, 12, 31).toordinal(), math.ceil(SIZE_MAX / COHORT)
        self.dates = [datetime.date.fromordinal(last - age).isoformat() for age in chance.sample(range(days), days)]
        self.shifts = chance.choices(range(SIZE_MAX), k=COLUMNS)
        # The weighted sums of digits 2 to 5, and 6 to 8. The check digit is described in lib/patients.py.
        self.sums = [list(map(sum, itertools.product(*(range(0, 10 * weight, weight) for weight in weights))))
                     for weights in ((9, 8, 7, 6), (5, 4, 3))]
        self.endings = [[f"{digit}{check}" for digit in range(10) if (check := -(90 + total + 2 * digit) % 11) != 10]
                        for total in range(11)]

    def number(self, person: int) -> str:
        """Shifting a table's columns and rows in turn permutes its cells, so no two people share a number."""
        row, column = divmod(person, COLUMNS)
        for _ in range(2):
            row = (row + self.shifts[column]) % ROWS
            column = (column + self.shifts[row]) % COLUMNS
        middle, ending = divmod(row, 9)
        return f"9{column:04}{middle:03}{self.endings[(self.sums[0][column] + self.sums[1][middle]) % 11][ending]}"

    def birth(self, person: int) -> str:
        return self.dates[person // COHORT]

    def family(self, person: int) -> str:
        return self._family(person, self.details(person)[1])

    def _family(self, person: int, draws: memoryview) -> str:
        """Each member of a cohort draws from another slice of the distribution, so namesakes have adjacent slices."""
        return self.families.at((person * COHORT_STRIDE % COHORT + draws[12] / 2**32) / COHORT)

    def gender(self, person: int) -> str:
        return ("female", "male")[self.shifts[person % (COLUMNS - 1)] % 2]

    def given(self, person: int) -> str:
        return self.givens[self.gender(person)].at(self.details(person)[1][13] / 2**32)

    def namesakes(self, person: int, size: int) -> list[int]:
        """Those of the first `size` people who have this person's family name and birth date, the person included."""
        family, first, found = self.family(person), person - person % COHORT, [person]
        for step in (adjacent := pow(COHORT_STRIDE, -1, COHORT), -adjacent):
            other = person
            while self.family(other := first + (other + step) % COHORT) == family:
                found.append(other)
        return [other for other in found if other < size]

    def details(self, person: int) -> tuple[str, memoryview]:
        """32 hexadecimal digits for the ids of list items, and 16 random integers."""
        digest = hashlib.blake2b(b"%d %d" % (self.seed, person)).digest()
        return digest[48:].hex().upper(), memoryview(digest).cast("I")

    def postcode(self, person: int) -> str:
        return self._postcode(self.details(person)[1])

    @staticmethod
    def _postcode(draws: memoryview) -> str:
        unit = POSTCODE_UNITS[draws[2] % len(POSTCODE_UNITS)]
        return f"{TOWNS[draws[0] % len(TOWNS)][2]}{draws[1] % 40 + 1} {draws[1] // 40 % 10}{unit}"

    def telecom_id(self, person: int) -> str:
        return self.details(person)[0][16:24]

    def mobile(self, person: int) -> str:
        return phone(self.details(person)[1][10])

    def resource(self, person: int) -> str:
        """The Patient as compact JSON. A template, because `json.dumps` would take a large share of the load's CPU."""
        ids, draws = self.details(person)
        number, birth, gender = self.number(person), self.birth(person), self.gender(person)
        given = self.givens[gender].at(draws[13] / 2**32)
        town, county, _ = TOWNS[draws[0] % len(TOWNS)]
        street = f"{self.families.all[draws[3] % 20_000]} {STREET_KINDS[draws[4] % len(STREET_KINDS)]}"
        moved = max(birth, f"{LAST_BIRTH_YEAR - draws[5] % 25}-{draws[6] % 12 + 1:02}-{draws[6] // 12 % 28 + 1:02}")
        period = f'"period":{{"start":"{moved}"}}'
        middle = f',"{self.givens[gender].at(draws[14] / 2**32)}"' if draws[7] % 3 else ""
        email = (f',{{"id":"{ids[17:25]}",{period},"system":"email","value":"p{draws[8]}@example.org","use":"home"}}'
                 if draws[8] % 2 else "")
        return (
            f'{{"resourceType":"Patient","id":"{number}","meta":{{"security":[{SECURITY}]}},'
            f'"identifier":[{{"extension":[{VERIFIED}],"system":"https://fhir.nhs.uk/Id/nhs-number",'
            f'"value":"{number}"}}],"name":[{{"id":"{ids[:8]}","use":"usual","period":{{"start":"{birth}"}},'
            f'"family":"{self._family(person, draws)}","given":["{given}"{middle}]}}],'
            f'"gender":"{gender}","birthDate":"{birth}",'
            f'"address":[{{"id":"{ids[8:16]}","use":"home",{period},'
            f'"line":["{draws[4] // 7 % 150 + 1} {street}","{town}","{county}"],"postalCode":"{self._postcode(draws)}",'
            f'"extension":[{{{PAF_KEY},{{"url":"value","valueString":"{draws[9] % 10**8:08}"}}]}}]}}],'
            f'"telecom":[{{"id":"{ids[16:24]}",{period},"system":"phone","value":"{phone(draws[10])}",'
            f'"use":"mobile"}}{email}],"generalPractitioner":[{{"id":"{ids[24:]}","type":"Organization",'
            f'"identifier":{{"system":"https://fhir.nhs.uk/Id/ods-organization-code",'
            f'"value":"Y{draws[11] % PRACTICES:05}",{period}}}}}]}}')

    def bundle(self, people: Iterable[int]) -> bytes:
        entries = ",".join(f'{{"resource":{self.resource(person)},"request":{{"method":"PUT",'
                           f'"url":"Patient/{self.number(person)}"}}}}' for person in people)
        return f'{{"resourceType":"Bundle","type":"transaction","entry":[{entries}]}}'.encode()

    def write(self, folder: Path, size: int, files: int) -> None:
        """As NDJSON."""
        folder.mkdir(parents=True)
        people = shuffled(range(size))
        for index in range(files):
            with (folder / f"patients-{index}.ndjson").open("w", encoding="utf-8") as file:
                file.writelines(f"{self.resource(person)}\n" for person in itertools.islice(people, math.ceil(size / files)))


@functools.cache
def population(seed: int) -> Population:
    return Population(seed)


def phone(draw: int) -> str:
    """No British number starts with 04."""
    return f"04{draw % 10**9:09}"
