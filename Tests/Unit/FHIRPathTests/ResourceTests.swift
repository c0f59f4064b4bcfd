import FHIRPath
import FHIRSchema
import JSON
import Testing

@Suite struct ResourceTests {
    static let patientJSON = """
        {"resourceType": "Patient", "id": "ada", "gender": "female", "deceasedBoolean": false,
         "birthDate": "1984-01-31", "_birthDate": {"id": "b"}, "unknown": 1,
         "_active": {"extension": [{"url": "urn:absent", "valueCode": "masked"}]},
         "name": [{"family": "Thwaite", "given": ["Ada", null],
                   "_given": [null, {"extension": [{"url": "urn:x", "valueAge": {"value": 4,
                       "system": "http://unitsofmeasure.org", "code": "a"}}]}]},
                  {"id": "n", "family": "THWAITE"}, {"family": "Thwaite"}, {"family": "Thwaite"}],
         "contained": [{"resourceType": "Organization", "id": "o", "name": "Surgery"}],
         "managingOrganization": {"reference": "#o"},
         "generalPractitioner": [{"reference": "https://a.example/Practitioner/7/_history/2"},
                                 {"reference": "Organization/8"}, {"display": "Locum"}]}
        """

    @Test func navigation() throws {
        expectOutcomes(
            """
            Patient.id | Resource.id | Observation.id ==> ada
            deceased | deceasedBoolean | unknown | resourceType ==> false
            deceased is boolean and (deceased is dateTime).not() ==> true
            birthDate.id | (birthDate + 1 day) ==> b, 1984-02-01
            active.exists() and active.hasValue().not() and active.not().empty() ==> true
            active.extension('urn:absent').value | active.extension('urn:other') ==> masked
            name.given.select(hasValue()) ==> true, false
            name.given.extension.value.ofType(Quantity) = 48 'mo' ==> true
            gender.is(string) and gender.ofType(string).empty() ==> true
            gender.getValue().type().namespace ==> System
            contained.type().select(name | baseType) ==> Organization, FHIR.DomainResource
            type().element.where(name = 'name').type ==> List<FHIR.HumanName>
            children().count() | descendants().family.count() ==> 14, 4
            name.distinct().count() ==> 3
            name[1] ~ name[2] and name[1] != name[2] and name[2] = name[3] ==> true
            name.select(%resource.name.count() + $index) ==> 4, 5, 6, 7
            """, on: try resource(Self.patientJSON))
    }

    @Test func resultsHaveTypeAndLocation() throws {
        let expression = try FHIRPathExpression("name.given.extension.value | deceased")
        let nodes = try expression.evaluate(on: resource(Self.patientJSON)).compactMap(\.node)
        #expect(
            nodes.map(\.location) == [
                "Patient.name[0].given[1].extension[0].value", "Patient.deceased",
            ])
        #expect(nodes.map(\.type.name) == ["Age", "boolean"])
        #expect(nodes.map(\.property?.name) == ["valueAge", "deceasedBoolean"])
    }

    @Test func resourceVariablesFollowTheContext() throws {
        let organization = try resource(Self.patientJSON).children(named: "contained")[0].node
        let name = organization?.children(named: "name")[0].node
        #expect(
            outcome("%context | %resource.id | %rootResource.id", on: name) == "Surgery, o, ada")
    }

    @Test func unionCanKeepEqualItems() {
        var environment = FHIRPathEnvironment()
        #expect(outcome("1 'g' | 1000 'mg'", in: environment) == "1 'g'")
        environment.unionKeepsDuplicates = true
        #expect(outcome("1 'g' | 1000 'mg'", in: environment) == "1 'g', 1000 'mg'")
    }

    @Test func hooks() throws {
        let patient = try resource(Self.patientJSON)
        expectOutcomes(
            """
            managingOrganization.resolve().name | generalPractitioner.resolve() ==> Surgery
            gender.memberOf('http://hl7.org/fhir/ValueSet/administrative-gender') ==> true
            id.memberOf('http://hl7.org/fhir/ValueSet/administrative-gender') ==> false
            gender.memberOf('urn:set') ==> evaluation error
            conformsTo('urn:profile') ==> evaluation error
            id.htmlChecks() ==> evaluation error
            """, on: patient)
        var traced: [String] = []
        var environment = FHIRPathEnvironment()
        environment.variables["limit"] = [.integer(3)]
        environment.resolve = FHIRNode.placeholder(forReference:)
        environment.memberOf = { item, url in url == "urn:set" ? item.json == "female" : nil }
        environment.conformsTo = { node, url in url == "urn:profile" ? node.parent == nil : nil }
        environment.htmlChecks = { $0 == "ada" }
        environment.subsumes = { general, _ in general.index == 0 }
        environment.trace = { name, items in traced += [name] + items.map(render) }
        expectOutcomes(
            """
            generalPractitioner.where(resolve() is Practitioner).resolve().id ==> 7
            gender.memberOf('urn:set') and conformsTo('urn:profile') and id.htmlChecks() ==> true
            name[0].subsumes(name[1]) | name[0].subsumedBy(name[1]) ==> true, false
            conformsTo('urn:other') ==> evaluation error
            contained.trace('t', name).count() + %limit ==> 4
            """, on: patient, in: environment)
        #expect(traced == ["t", "Surgery"])
    }

    @Test func referencesResolveWithinABundle() throws {
        let bundle = try resource(
            """
            {"resourceType": "Bundle", "entry": [
              {"fullUrl": "http://b/Patient/1", "resource": {"resourceType": "Patient", "id": "b"}},
              {"fullUrl": "http://a/Patient/1", "resource": {"resourceType": "Patient", "id": "a"}},
              {"fullUrl": "urn:uuid:1", "resource": {"resourceType": "Device", "id": "d"}},
              {"fullUrl": "http://a/Observation/1", "resource": {"resourceType": "Observation",
                "modifierExtension": [{"url": "urn:m"}],
                "focus": [{"reference": "Patient/1"}, {"reference": "urn:uuid:1"},
                          {"reference": "Patient/1/_history/9"}]}}]}
            """)
        expectOutcomes(
            """
            entry.resource.focus.resolve().id ==> a, d
            entry.resource.checkModifiers('urn:n,urn:m').count() ==> 4
            entry.resource.checkModifiers('urn:n') ==> evaluation error
            """, on: bundle)
    }

    @Test func quantitiesAndCodings() throws {
        let observation = try resource(
            """
            {"resourceType": "Observation",
             "code": {"coding": [{"system": "s", "code": "1"}, {"system": "s", "code": "2"}]},
             "method": {"coding": [{"system": "s", "code": "2", "display": "Two"}]},
             "bodySite": {"coding": [{"system": "t", "code": "2"}]},
             "valueQuantity": {"value": 5, "comparator": "<",
                               "system": "http://unitsofmeasure.org", "code": "g"},
             "referenceRange": [
               {"low": {"value": 1, "system": "urn:local", "code": "g"},
                "high": {"value": 2, "system": "urn:local", "code": "g"}},
               {"low": {"unit": "g"}, "high": {"value": 1e-2, "unit": "g"}}]}
            """)
        expectOutcomes(
            """
            referenceRange.select(low < high) ==> true
            referenceRange[0].low = 1 'g' ==> {}
            value > 4 'g' ==> {}
            value = 5 'g' ==> false
            value < 6 'm' ==> {}
            value.comparable(1 'kg') ==> true
            referenceRange[1].high.value * 100 ==> 1.00
            code ~ method and code != method and code !~ bodySite ==> true
            """, on: observation)
    }

    /// The model tries the values that each side may stand for, in quarters from 0 to 4.
    @Test func aComparatorDecidesWhatAllItsValuesAgreeOn() throws {
        let tests: [String: (Int, Int) -> Bool] = [
            "<": (<), "<=": (<=), ">": (>), ">=": (>=), "=": (==),
        ]
        let sides: [(String, Int)] = tests.keys.flatMap { [($0, 1), ($0, 2), ($0, 3)] }
        func values(_ side: (String, Int)) -> [Int] {
            (0...16).filter { tests[side.0]?($0, 4 * side.1) == true }
        }
        func component(_ side: (String, Int), _ zeroes: String, _ unit: String) -> String {
            let comparator: String = side.0 == "=" ? "" : #""comparator": "\#(side.0)","#
            return
                #"{"valueQuantity": {\#(comparator) "value": \#(side.1)\#(zeroes), "system": "http://unitsofmeasure.org", "code": "\#(unit)"}}"#
        }
        for a in sides {
            for b in sides {
                let both: String = component(a, "", "g") + "," + component(b, "000", "mg")
                // Two that have comparators are equal only element by element.
                let lines: [String] = tests.filter { $0.key != "=" || a.0 == "=" || b.0 == "=" }.map
                { name, test in
                    let results = Set(values(a).flatMap { x in values(b).map { test(x, $0) } })
                    let expected: String = results.count == 1 ? "\(results.contains(true))" : "{}"
                    return "component[0].value \(name) component[1].value ==> \(expected)"
                }
                expectOutcomes(
                    lines.joined(separator: "\n"),
                    on: try resource(#"{"resourceType": "Observation", "component": [\#(both)]}"#))
            }
        }
    }

    @Test func malformedResourcesCanBeNavigated() throws {
        let patient = try resource(
            """
            {"resourceType": "Patient", "birthDate": "31/01/1984", "name": {"given": "Ada"},
             "gender": null, "contained": [7, {"resourceType": "Nothing", "id": "x"}]}
            """)
        expectOutcomes(
            """
            name.given | gender | contained.id | birthDate ==> Ada, x, 31/01/1984
            birthDate < @2000 ==> evaluation error
            """, on: patient)
    }

    @Test func strictCheck() throws {
        func failure(_ text: String) throws -> String? {
            let type = try #require(Schema.r4.type(named: "Observation"))
            let expression = try FHIRPathExpression(text)
            do { try expression.check(against: type) } catch { return error.description }
            return nil
        }
        for text in [
            "Observation.value.unit", "contained.name", "subject.resolve().anything",
            "component.where(code.exists()).value", "iif(status = 'final', code, method).text",
        ] {
            #expect(try failure(text) == nil)
        }
        for text in [
            "Patient.id", "code.where(txt.exists())", "value.ofType(Period).unit", "iif(status, 1)",
            "children().first()", "code.exists(%context.nothing)", "contained.nothing",
        ] {
            #expect(try failure(text) != nil, "\(text)")
        }
        #expect(
            try failure("valueQuantity")
                == "Observation has no element 'valueQuantity'; write value.ofType(Quantity)")
    }
}
