import FHIRTerminology
import FHIRValidation
import Foundation
import JSON
import Testing

@testable import FHIRProfiles

@Suite struct SnapshotTests {
    @Test func everyProfileOfR4HasASnapshot() throws {
        let profiles = Profiles(source: InMemoryDefinitions())
        #expect(Profiles.core.urls.count > 400)
        // As published, this extension forbids the parts that it also requires.
        for url in Profiles.core.urls where url != core + "codesystem-history" {
            #expect(throws: Never.self) {
                try #require(try profiles.profile(url)).snapshotElements()
            }
        }
    }

    @Test func elementsWithoutIDsBelongToThePrecedingSlice() throws {
        var definition = try #require(try profile("urn:p", "Patient", "").object)
        definition["differential"] = try json(
            """
            {'element':[{'path':'Patient.name','sliceName':'a'},{'path':'Patient.name.text','min':1},
             {'path':'Patient.deceasedBoolean','fixedBoolean':true}]}
            """)
        let elements = try Profiles(source: InMemoryDefinitions()).compile(.object(definition))
            .snapshotElements()
        func element(_ id: JSONValue) -> JSONValue? { elements.first { $0["id"] == id } }
        #expect(element("Patient.name:a.text")?["min"] == 1)
        #expect(element("Patient.name:a.text")?["base"]?["path"] == "HumanName.text")
        #expect(element("Patient.name.text") == nil)
        #expect(element("Patient.contact.name")?["max"] == "1")
        #expect(element("Patient.deceased[x]")?["type"] == [["code": "boolean"]])
        #expect(element("Patient.deceased[x]:deceasedBoolean")?["fixedBoolean"] == true)
    }

    @Test(arguments: [
        ("Patient.nom 'min':1", "no element 'nom'"), ("Flag.code 'min':1", "start with Patient"),
        ("Patient.active 'min':2", "greater than"), ("Patient.name 'max':'-1'", "non-negative"),
        ("Patient.name 'type':[{'code':'Address'}]", "'Address' is not"),
        ("Patient" + String(repeating: ".extension", count: 25) + " 'min':1", "more than 24"),
    ])
    func aBadDifferentialIsNamed(lines: String, cause: String) throws {
        let definition = try profile("urn:p", "Patient", lines)
        let error = #expect(throws: ProfileError.self) {
            try Profiles(source: InMemoryDefinitions()).compile(definition)
        }
        #expect(error?.description.contains(cause) == true)
    }

    @Test func randomDifferentialsGiveAnErrorOrAnEquivalentSnapshot() throws {
        var state: UInt64 = 1
        func pick(_ options: [String]) -> String {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return options[Int(state >> 33) % options.count]
        }
        let paths = [
            "code", "code.coding", "code.coding:a", "code.coding:a/b", "code.coding:a.code",
            "value[x]", "valueString", "value[x]:valueQuantity.unit", "extension:e",
            "extension:e.url", "component", "component:c", "component:c.code.text", "status.value",
        ]
        let pieces = ["$this", "code", ".", "url", "(", ")", "resolve()", "extension(`a`)", ""]
        let resource = try json(
            """
            {'resourceType':'Observation','status':'final','code':{'coding':[{'code':'a'},7]},
             'valueString':'a','extension':[{'url':'a'}],'component':[{'code':{'text':'a'}},null]}
            """)
        var compiled = 0
        for _ in 0..<300 {
            let lines = (0..<4).map { _ in
                let kind = pick(["value", "exists", "type", "profile"])
                let rules = [
                    "'min':1", "'max':'0'", "'max':'1'", "'fixedCode':'a'", "'patternX':[{}]",
                    "'maxValueInteger':'a'", "'type':[{'code':'string'}]",
                    slicing(kind, pick(pieces) + pick(pieces), "'rules':'closed'"),
                ]
                return "Observation.\(pick(paths)) \(pick(rules))"
            }
            let definition = try profile("urn:p", "Observation", lines.joined(separator: "\n"))
            let profiles = Profiles(source: InMemoryDefinitions())
            guard var snapshot = (try? profiles.addingSnapshot(to: definition))?.object else {
                continue
            }
            compiled += 1
            snapshot["differential"] = nil
            let verdicts = try [definition, .object(snapshot)].map {
                try ProfileValidator(source: InMemoryDefinitions([$0]))
                    .validate(resource, profiles: ["urn:p"]).isValid
            }
            #expect(verdicts[0] == verdicts[1], "\(lines)")
        }
        #expect(compiled > 100)
    }

    @Test func derivationIsBounded() throws {
        let chain = try (0..<20).map {
            try profile("urn:\($0)", "Patient", base: $0 == 0 ? nil : "urn:\($0 - 1)", "")
        }
        let loop = try [("a", "b"), ("b", "a"), ("c", "missing")].map {
            try profile("urn:\($0)", "Patient", base: "urn:\($1)", "")
        }
        let profiles = Profiles(source: InMemoryDefinitions(chain + loop))
        for (url, cause) in [("a", "from itself"), ("19", "more than 16"), ("c", "not loaded")] {
            let error = #expect(throws: ProfileError.self) { try profiles.profile("urn:" + url) }
            #expect(error?.description.contains(cause) == true)
        }
        #expect(try profiles.profile("urn:10")?.url == "urn:10")
    }

    @Test(arguments: [
        "Extension.extension 'type':[{'code':'Extension','profile':['urn:e']}]",
        "Extension 'constraint':[{'key':'k','expression':'extension.all(conformsTo(`urn:e`))'}]",
    ])
    func recursionEndsWithinASmallStack(lines: String) async throws {
        let source = InMemoryDefinitions([try profile("urn:e", "Extension", lines)])
        let resource = (0..<90).reduce(["url": "urn:e"] as JSONValue) { inner, level in
            [
                level == 89 ? "resourceType" : "url": level == 89 ? "Patient" : "urn:e",
                "extension": [inner],
            ]
        }
        let result = await withCheckedContinuation { continuation in
            let thread = Thread {
                continuation.resume(
                    returning: try? ProfileValidator(source: source).validate(resource))
            }
            thread.stackSize = 512 << 10
            thread.start()
        }
        #expect(result?.errors.map { $0.code } == [.tooCostly])
    }

    @Test func theCacheKeepsProfilesButNotErrorsOfTheSource() throws {
        struct Unavailable: Error {}
        struct Source: DefinitionSource {
            let failing: Set<String>
            let stored: InMemoryDefinitions

            func definition(_ type: String, url: String, version: String?) throws -> JSONValue? {
                if failing.contains(url) { throw Unavailable() }
                return stored.definition(type, url: url, version: version)
            }
        }
        let lines = "Patient.gender 'constraint':[{'key':'k','expression':'memberOf(`urn:v`)'}]"
        let stored = InMemoryDefinitions([try profile("urn:p", "Patient", lines)])
        let cache = ProfileCache()
        let validate = { (failing: Set<String>) throws -> String in
            let source = Source(failing: failing, stored: stored)
            let patient: JSONValue = ["resourceType": "Patient", "gender": "male"]
            let validator = ProfileValidator(source: source, cache: cache)
            return try validator.validate(patient, profiles: ["urn:p"]).summary
        }
        #expect(throws: Unavailable.self) { try validate(["urn:p"]) }
        #expect(throws: Unavailable.self) { try validate(["urn:v"]) }
        #expect(try validate(["urn:p"]) == "?Patient.gender")
    }
}
