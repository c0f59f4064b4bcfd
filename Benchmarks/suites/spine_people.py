"""The population of the Spine benchmark: invented people from a seed. A smaller one is the start of a larger one."""

import datetime
import hashlib
import itertools
import random
from collections import defaultdict

from . import spine_names

# The valid NHS numbers that start with 999.
SIZE_MAX = 909_091
# Zipf-Mandelbrot distributions: the number of names, and the offset in the weight 1 / (rank + offset). The most
# common family name gets 1.2% of the people, and the most common given name 2.9% of its gender.
FAMILY_NAMES = (100_000, 8)
GIVEN_NAMES = (5_000, 4)
LAST_BIRTH_YEAR = 2025
# Cohorts are equally large up to the first age, and shrink linearly to nothing at the second.
AGE_PYRAMID = (60, 100)
# People whose birthday is unknown are registered with 1 January.
UNKNOWN_BIRTHDAY_SHARE = 0.01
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


def nhs_numbers(count: int) -> list[str]:
    """The first valid numbers of the 999 test range. The check digit is described in lib/patients.py."""
    def sums(weights: tuple[int, int, int]) -> list[tuple[str, int]]:
        return [(f"{n:03}", sum(int(digit) * weight for digit, weight in zip(f"{n:03}", weights))) for n in range(1000)]

    numbers = (f"999{high}{low}{check}" for (high, first), (low, second)
               in itertools.product(sums((7, 6, 5)), sums((4, 3, 2)))
               if (check := -(9 * (10 + 9 + 8) + first + second) % 11) != 10)
    return list(itertools.islice(numbers, count))


def birth_date_weights() -> dict[str, float]:
    level, oldest = AGE_PYRAMID
    weights = {}
    for age in range(oldest):
        cohort, year = min(1, (oldest - age) / (oldest - level)), LAST_BIRTH_YEAR - age
        days = range(datetime.date(year, 1, 1).toordinal(), datetime.date(year + 1, 1, 1).toordinal())
        for day in days:
            weights[datetime.date.fromordinal(day).isoformat()] = cohort * (1 - UNKNOWN_BIRTHDAY_SHARE) / len(days)
        weights[f"{year}-01-01"] += cohort * UNKNOWN_BIRTHDAY_SHARE
    return weights


class Population:
    """A person is an index. Names and birth dates are columns, and the other details come from a hash."""

    def __init__(self, size: int, seed: int) -> None:
        def chance(purpose: str) -> random.Random:
            return random.Random(f"{seed} {purpose}")

        def skewed(names: list[str], offset: int, purpose: str) -> list[str]:
            return chance(purpose).choices(names, [1 / (rank + offset) for rank in range(1, len(names) + 1)], k=size)

        self.seed = seed
        self.numbers = nhs_numbers(size)
        self.family_names = spine_names.vocabulary(
            spine_names.FAMILIES, spine_names.FAMILY_ENDINGS, FAMILY_NAMES[0], chance("family names"))
        self.families = skewed(self.family_names, FAMILY_NAMES[1], "families")
        self.genders = chance("genders").choices(list(spine_names.GIVENS), k=size)
        givens = {gender: skewed(spine_names.vocabulary(common, spine_names.GIVEN_ENDINGS[gender], GIVEN_NAMES[0],
                                                        chance(f"{gender} names")), GIVEN_NAMES[1], gender)
                  for gender, common in spine_names.GIVENS.items()}
        self.givens = [givens[gender][person] for person, gender in enumerate(self.genders)]
        self.middle_names = [givens[gender][person // 2] for person, gender in enumerate(self.genders)]
        dates = birth_date_weights()
        self.births = chance("births").choices(list(dates), list(dates.values()), k=size)
        self.born_on: dict[str, list[int]] = defaultdict(list)
        for person, birth in enumerate(self.births):
            self.born_on[birth].append(person)

    def namesakes(self, person: int, size: int) -> list[int]:
        """Those of the first `size` people who have this person's family name and birth date, the person included."""
        return [other for other in self.born_on[self.births[person]]
                if other < size and self.families[other] == self.families[person]]

    def details(self, person: int) -> tuple[str, memoryview]:
        """32 hexadecimal digits for the ids of list items, and 12 random integers."""
        digest = hashlib.blake2b(b"%d %d" % (self.seed, person)).digest()
        return digest[:16].hex().upper(), memoryview(digest[16:]).cast("I")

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
        number, birth, given = self.numbers[person], self.births[person], self.givens[person]
        town, county, _ = TOWNS[draws[0] % len(TOWNS)]
        street = f"{self.family_names[draws[3] % 20_000]} {STREET_KINDS[draws[4] % len(STREET_KINDS)]}"
        moved = max(birth, f"{LAST_BIRTH_YEAR - draws[5] % 25}-{draws[6] % 12 + 1:02}-{draws[6] // 12 % 28 + 1:02}")
        period = f'"period":{{"start":"{moved}"}}'
        middle = f',"{self.middle_names[person]}"' if draws[7] % 3 else ""
        email = (f',{{"id":"{ids[17:25]}",{period},"system":"email","value":"p{draws[8]}@example.org","use":"home"}}'
                 if draws[8] % 2 else "")
        return (
            f'{{"resourceType":"Patient","id":"{number}","meta":{{"security":[{SECURITY}]}},'
            f'"identifier":[{{"extension":[{VERIFIED}],"system":"https://fhir.nhs.uk/Id/nhs-number",'
            f'"value":"{number}"}}],"name":[{{"id":"{ids[:8]}","use":"usual","period":{{"start":"{birth}"}},'
            f'"family":"{self.families[person]}","given":["{given}"{middle}]}}],'
            f'"gender":"{self.genders[person]}","birthDate":"{birth}",'
            f'"address":[{{"id":"{ids[8:16]}","use":"home",{period},'
            f'"line":["{draws[4] // 7 % 150 + 1} {street}","{town}","{county}"],"postalCode":"{self._postcode(draws)}",'
            f'"extension":[{{{PAF_KEY},{{"url":"value","valueString":"{draws[9] % 10**8:08}"}}]}}]}}],'
            f'"telecom":[{{"id":"{ids[16:24]}",{period},"system":"phone","value":"{phone(draws[10])}",'
            f'"use":"mobile"}}{email}],"generalPractitioner":[{{"id":"{ids[24:]}","type":"Organization",'
            f'"identifier":{{"system":"https://fhir.nhs.uk/Id/ods-organization-code",'
            f'"value":"Y{draws[11] % PRACTICES:05}",{period}}}}}]}}')

    def bundle(self, people: range) -> bytes:
        entries = ",".join(f'{{"resource":{self.resource(person)},"request":{{"method":"PUT",'
                           f'"url":"Patient/{self.numbers[person]}"}}}}' for person in people)
        return f'{{"resourceType":"Bundle","type":"transaction","entry":[{entries}]}}'.encode()


def phone(draw: int) -> str:
    """No British number starts with 04."""
    return f"04{draw % 10**9:09}"
