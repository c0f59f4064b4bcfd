"""PDS: search."""

import pytest
from Harness.checks import check
from NHS import people as p
from NHS.clients import FHIR

BORN = "birthdate=eq2010-10-22"
FUZZY = "_fuzzy-match=true"
POPULATION = {
    "jane": p.full_patient("Smith", "Jane,Anne", "2010-10-22", extension=[p.pharmacy(), p.language()], name=[
        p.name("Smith", "Jane,Anne"), p.name("Smith", "Janey", "nickname"), p.name("Doe", "Baby", "temp"),
        p.name("Parker", "Jane", "maiden")], address=[
        p.address(), p.address("YO21 3AA", "temp", text="Second Home", period={"start": "2020-01-01"})]),
    "smythe": p.patient("Smythe", "Jane", "2010-10-22", address=[p.address("LS11 6AD")]),
    "john": p.patient("Smith", "John Paul,James", "2010-10-22", gender="male", address=[p.address("M1 1AE")]),
    "older": p.patient("Smith", "Jane", "2010-10-20", deceasedDateTime="2020-03-04T10:00:00+00:00",
                       extension=[p.death_notice()]),
    "adam": p.patient("Thomas", "Adam", "2010-10-22", gender="male"),
    "thomas": p.patient("Adam", "Thomas", "2010-10-22", gender="male"),
    "zoe": p.patient("Kociński", "Zoë", "2010-10-22"),
    "double": p.patient("O'Reilly-Jones", "Siân", "2010-10-22"),
    "partial": p.patient("Smith", "Vera", "2009"),
    "no number": p.patient("Smith", "Jane", "2010-10-22", id="local-1"),
}
MATCHES = {
    "family name and birth date": {
        f"family=Smith&{BORN}": "jane john", f"family=sMITH&{BORN}&gender=male": "john", f"family=Smit&{BORN}": "",
        f"family=Smith&{BORN}&gender=unknown": "", "family=Smith&birthdate=eq2010-10-21": "",
        f"family=kocinski&given=ZOE&{BORN}": "zoe", f"family=O'Reilly-Jones&{BORN}": "double",
        f"family=Thomas&given=Adam&{BORN}": "adam", "family=Smith&birthdate=eq2009-01-01": "partial"},
    "given names": {
        f"family=Smith&given=Jane&{BORN}": "jane", f"family=Smith&given=Jane&given=Anne&{BORN}": "jane",
        f"family=Smith&given=Anne&{BORN}": "", f"family=Smith&given=Jane&given=Mary&{BORN}": "",
        f"family=Smith&given=John Paul&given=James&{BORN}": "john", f"family=Smith&given=Janey&{BORN}": "jane",
        f"family=Doe&given=Baby&{BORN}": "jane", f"family=Doe&given=Jane&{BORN}": ""},
    "wildcards": {
        f"family=Sm*&{BORN}": "jane john smythe", f"family=Sm*t*&{BORN}": "jane john smythe",
        f"family=Sm*e&{BORN}": "smythe", f"family=Smith*&{BORN}": "jane john", f"family=Smith&given=Jo*&{BORN}": "john",
        f"family=Smith&given=Ann*&{BORN}": "", f"family=Sm.*&{BORN}": ""},
    "date ranges": {
        "family=Smith&birthdate=ge2010-10-20&birthdate=le2010-10-22": "jane john older",
        "family=Smith&birthdate=le2010-10-23&birthdate=ge2010-10-21": "jane john",
        "family=Smith&birthdate=ge2010-10-21": "jane john", "family=Smith&birthdate=le2010-10-21": "older partial",
        "family=Sm*&birthdate=ge2010-01-01&death-date=eq2020-03-04": "older",
        "family=Smith&birthdate=ge2010-01-01&death-date=ge2020-01-01&death-date=le2020-03-04": "older",
        "family=Smith&birthdate=ge2010-01-01&death-date=ge2020-03-05": ""},
    "postcodes": {
        f"family=Sm*&{BORN}&address-postalcode=ls16ae": "jane", f"family=Sm*&{BORN}&address-postcode=L S1 6AE": "jane",
        f"family=Sm*&{BORN}&address-postalcode=LS*": "jane smythe", f"family=Sm*&{BORN}&address-postalcode=LS1": "",
        f"family=Sm*&{BORN}&address-postalcode=YO21 3AA": "jane"},
    "practice, telephone and email": {
        f"family=Sm*&{BORN}&general-practitioner=y12345": "jane", f"family=Sm*&{BORN}&general-practitioner=Y1234": "",
        f"family=Sm*&{BORN}&phone=01632 960587&email=ADA@example.org": "jane", f"family=Sm*&{BORN}&phone=0163": "",
        f"family=Sm*&{BORN}&phone=01632960587&email=eve@example.org": "", f"family=Sm*&{BORN}&phone=01632960111": ""},
    "former names": {
        f"family=Parker&{BORN}": "", f"family=Parker&{BORN}&_history=false": "",
        f"family=Parker&{BORN}&_history=true": "jane", f"family=Parker&given=Jane&{BORN}&{FUZZY}&_history=false": "jane"},
    "fuzzy matching": {
        f"family=Smyth&given=Jayne&{BORN}&gender=female&{FUZZY}": "jane smythe",
        f"family=Jane&given=Smith&{BORN}&gender=female&{FUZZY}": "jane smythe",
        f"family=Kocinsky&given=Zoe&{BORN}&{FUZZY}": "zoe", f"family=Jones&given=Sian&{BORN}&{FUZZY}": "double",
        f"family=Rhomas&given=Adam&{BORN}&{FUZZY}": "adam thomas", f"family=Taylor&given=Jane&{BORN}&{FUZZY}": "",
        f"family=Smyth&{BORN}&gender=female&address-postalcode=LS1 6AE&{FUZZY}": "jane",
        f"given=Jayne&{BORN}&gender=female&address-postalcode=LS11 6AD&{FUZZY}": "smythe",
        f"family=Smyth&given=Jane&birthdate=ge2010-10-19&birthdate=le2010-10-21&{FUZZY}": "older"},
    "middle names": {
        f"family=Smith&given=Anne&{BORN}&{FUZZY}": "jane", f"family=Smyth&given=Ann&{BORN}&{FUZZY}": "jane",
        f"given=Anne&{BORN}&gender=female&address-postalcode=LS1 6AE&{FUZZY}": "jane",
        f"family=Smith&given=Anne&{BORN}&{FUZZY}&_exact-match=true": "", f"family=Smith&given=Ruth&{BORN}&{FUZZY}": ""},
    "exact matching": {
        f"family=Smith&given=Jane&{BORN}&_exact-match=true": "jane", f"family=Sm*&{BORN}&_exact-match=true": "",
        f"family=Smythe&given=Jane&{BORN}&{FUZZY}&_exact-match=true": "smythe"},
}
# One for each error code. FHIRServerTests/NHS/Rules has every rule.
REJECTED = {"": "UNSUPPORTED_SERVICE", "family=Smith": "MISSING_VALUE", BORN: "INVALID_SEARCH_DATA",
            f"family=Smith&{BORN}&invalidParam=123": "ADDITIONAL_PROPERTIES", f"family=Smith&{BORN}&gender=mal": "INVALID_VALUE"}


class TestSearch:
    @pytest.fixture(scope="class")
    def node(self, second_node):
        """Its own, because the searches would find the patients of other tests."""
        return second_node

    @pytest.fixture(scope="class", autouse=True)
    def ids(self, node):
        return {label: FHIR(node).put(person) for label, person in POPULATION.items()}

    @pytest.mark.parametrize("topic", MATCHES)
    def test_finds_exactly_the_matches(self, pds, ids, topic):
        with check(f"search: {topic}"):
            cases, labels = MATCHES[topic], {number: label for label, number in ids.items()}
            found = {query: " ".join(sorted(labels[i] for i in pds.search(query).ids)) for query in cases}
            assert found == cases, [f"{q}: '{found[q]}', not '{cases[q]}'" for q in cases if found[q] != cases[q]]

    def test_invalid_parameters_are_rejected(self, pds):
        """search: invalid parameters and combinations are rejected"""
        for query, code in REJECTED.items():
            pds.search(query).error(400, code)

    def test_a_result_has_only_the_described_subset(self, pds):
        """search: a result has only the described subset of the record"""
        found, = pds.search(f"family=Parker&{BORN}&_history=true&address-postalcode=YO21 3AA").resources
        assert [name["use"] for name in found["name"]] == ["usual", "nickname", "temp"], found
        assert [address["use"] for address in found["address"]] == ["home"] and "extension" not in found, found
        assert all(key in found for key in ("telecom", "contact", "generalPractitioner", "gender", "meta")), found
        dead, = pds.search("family=Smith&birthdate=eq2010-10-20").resources
        assert dead["extension"] == [p.death_notice()] and dead["deceasedDateTime"] == "2020-03-04T10:00:00+00:00"

    def test_the_best_match_is_first(self, pds, ids):
        """search: only an exact match scores 1, and the best match is first"""
        for query, best, second in (("family=Smith&given=Jane&gender=female", "jane", "smythe"),
                                    ("family=Smythe&given=Jane&gender=female", "smythe", "jane"),
                                    ("family=Adam&given=Thomas", "thomas", "adam"),
                                    ("family=Thomas&given=Adam", "adam", "thomas")):
            scores = pds.search(f"{query}&{BORN}&{FUZZY}").scores
            assert list(scores) == [ids[best], ids[second]] and 1 == scores[ids[best]] > scores[ids[second]] > 0, scores
        # The weights of docs/reference/pds.md.
        assert abs(pds.search(f"family=Koc*&{BORN}").scores[ids["zoe"]] - (5 * 0.8 + 2) / 7) < 0.001
        assert abs(pds.search(f"family=Parker&{BORN}&_history=true").scores[ids["jane"]] - (5 * 0.9 + 2) / 7) < 0.001

    def test_practice_and_death_change_only_a_fuzzy_score(self, pds, ids):
        """search: in a fuzzy search, the practice and the date of death change only the score"""
        for label, query, right, wrong in (
                ("jane", f"{BORN}&general-practitioner=", "Y12345", "Y99999"),
                ("older", "birthdate=eq2010-10-20&death-date=", "eq2020-03-04", "eq2021-01-01")):
            scores = [pds.search(f"family=Smith&given=Jane&{FUZZY}&{query}{value}").scores for value in (right, wrong)]
            assert 1 == scores[0][ids[label]] > scores[1][ids[label]], scores

    def test_too_many_matches_are_an_error(self, pds, fhir):
        """search: more matches than _max-results, by default 50, are TOO_MANY_MATCHES"""
        assert len(pds.search(f"family=Sm*&{BORN}&_max-results=3").ids) == 3
        pds.search(f"family=Sm*&{BORN}&_max-results=2").error(200, "TOO_MANY_MATCHES")
        crowd = [p.patient("Patel", born="2012-01-01") for _ in range(50)]
        entries = [{"resource": one, "request": {"method": "PUT", "url": f"Patient/{one['id']}"}} for one in crowd]
        assert fhir.request("POST", "", {"resourceType": "Bundle", "type": "transaction", "entry": entries}).status == 200
        assert sorted(pds.search("family=Patel&birthdate=eq2012-01-01").ids) == [one["id"] for one in crowd]
        last = fhir.put(p.patient("Patel", born="2012-01-01", gender="male"))
        pds.search("family=Patel&birthdate=eq2012-01-01").error(200, "TOO_MANY_MATCHES")
        assert pds.search("family=Patel&birthdate=eq2012-01-01&gender=male&_max-results=1").ids == [last]

    def test_replaced_values_match_only_with_history(self, pds, fhir):
        """search: values that an update replaced match only with history, and are not returned"""
        born = p.birthday()
        number = fhir.put(p.full_patient("Whitlock", born=born))
        pds.update(number, [p.replace("/name/0", p.name("Garnett", id="n1")),
                            p.replace("/address/0", p.address("HU1 1AA", id="a1")),
                            p.replace("/telecom/0", p.telecom("01632960999", id="t1")),
                            p.test("/telecom/1/id", "t2"), p.remove("/telecom/1")]).ok()
        assert pds.search(f"family=Garnett&birthdate=eq{born}&address-postalcode=HU1 1AA").ids == [number]
        for former in ("family=Whitlock", "family=Garnett&address-postalcode=LS1 6AE",
                       "family=Garnett&phone=01632960587", "family=Garnett&email=ada@example.org"):
            query = f"{former}&given=Ada&birthdate=eq{born}"
            assert pds.search(query).ids == [], query
            for option in ("_history=true", FUZZY):
                response = pds.search(f"{query}&{option}")
                assert response.ids == [number], query
                assert not any(old in response.text for old in ("Whitlock", "LS1 6AE", "01632960587", "ada@")), response
        assert "Whitlock" not in pds.read(number).text

    def test_ended_values_match_only_with_history(self, pds, fhir):
        """search: a value whose period has ended matches only with history, and is not returned"""
        born = p.birthday()
        ended, ending = ({"start": "2000-01-01", "end": p.day(offset)} for offset in (-1, 1))
        number = fhir.put(p.patient(born=born, name=[
            p.name(), p.name("Whitlock", use="temp", period=ended), p.name("Garnett", use="temp", period=ending)],
            address=[p.address(), p.address("YO21 3AA", "temp", period=ended)], telecom=[p.telecom(period=ended)]))
        assert pds.search(f"family=Garnett&birthdate=eq{born}").ids == [number]
        for former in ("family=Whitlock", "family=Okafor&address-postalcode=YO21 3AA", "family=Okafor&phone=01632960587"):
            query = f"{former}&given=Ada&birthdate=eq{born}"
            assert pds.search(query).ids == [], query
            for option in ("_history=true", FUZZY):
                response = pds.search(f"{query}&{option}")
                assert response.ids == [number] and response.scores[number] < 1, query
                assert "Whitlock" not in response.text and "01632960587" not in response.text, response

    def test_an_official_name_follows_an_ended_usual_name(self, pds, fhir):
        """search: an official name is current once the usual name has ended"""
        born = p.birthday()
        names = [p.name("Whitlock", period={"start": "2000-01-01", "end": "2010"}), p.name("Garnett", use="official")]
        number = fhir.put(p.patient(born=born, name=names))
        assert [pds.search(f"family={name['family']}&birthdate=eq{born}").ids for name in names] == [[], [number]]

    def test_a_former_gender_matches_only_with_history(self, pds, fhir):
        """search: a former gender matches only with history, and is not returned"""
        born = p.birthday()
        number, query = fhir.put(p.patient(born=born)), f"family=Okafor&given=Ada&birthdate=eq{born}&gender="
        pds.update(number, [p.replace("/gender", "male")]).ok()
        assert pds.search(f"{query}female").ids == pds.search(f"{query}unknown&{FUZZY}").ids == []
        for option in ("_history=true", FUZZY):
            response = pds.search(f"{query}female&{option}")
            assert response.ids == [number] and response.scores[number] < 1 and "female" not in response.text, response
        assert "female" not in pds.read(number).ok().text

    def test_apostrophes_and_hyphens_are_interchangeable(self, pds, fhir):
        """search: every kind of apostrophe or hyphen matches every other"""
        for marks, family, given in (("'`\u00b4\u02bb\u02bc\u2018\u2019\u2032", "O{}Brien", "D{}Arcy"),
                                     ("-\u2010\u2011\u2012\u2013\u2014\u2212", "Lloyd{}Hale", "Jo{}Anne")):
            born = p.birthday()
            numbers = [fhir.put(p.patient(family.format(mark), given.format(mark), born)) for mark in marks]
            for mark in marks:
                query = f"given={given.format(mark)}&birthdate=eq{born}&family={family.format(mark)}"
                for variant in (f"{query}&_exact-match=true", f"{query}&{FUZZY}&_exact-match=true", f"{query[:-3]}*"):
                    assert pds.search(variant).ids == numbers, variant
