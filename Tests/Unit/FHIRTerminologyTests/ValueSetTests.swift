import FHIRSchema
import JSON
import Testing

@testable import FHIRTerminology

private func filter(_ property: String, _ operation: String, _ value: String) -> String {
    "'include':[{'system':'urn:d','filter':"
        + "[{'property':'\(property)','op':'\(operation)','value':'\(value)'}]}]"
}

private let composeCases: [(String, String)] = [
    (filter("concept", "is-a", "antibiotic"), "antibiotic penicillin amoxicillin"),
    (filter("concept", "descendent-of", "antibiotic"), "penicillin amoxicillin"),
    (filter("concept", "is-not-a", "antibiotic"), "drug aspirin water"),
    (filter("concept", "generalizes", "penicillin"), "drug antibiotic penicillin"),
    (filter("concept", "child-of", "drug"), "antibiotic aspirin"),
    (filter("concept", "descendent-leaf", "drug"), "aspirin amoxicillin"),
    (filter("code", "regex", "(a*)*.*in"), "penicillin aspirin amoxicillin"),
    (filter("form", "=", "tablet"), "aspirin"),
    (filter("parent", "=", "drug"), "antibiotic aspirin"),
    (filter("code", "in", "water, aspirin"), "aspirin water"),
    (filter("code", "in", "water , aspirin"), "aspirin water"),
    (filter("parent", "exists", "false"), "drug water"),
    (filter("parent", "exists", "false") + ",'inactive':false", "drug"),
    ("'include':[{'valueSet':['urn:two']},{'valueSet':['urn:two']}]", "water aspirin"),
    ("'include':[{'valueSet':['urn:two','urn:drugs']}]", "aspirin"),
    (
        "'include':[{'valueSet':['urn:drugs']}],'exclude':[{'valueSet':['urn:two']}]",
        "drug antibiotic penicillin amoxicillin"
    ),
]

@Suite struct ValueSetTests {
    let builtIn = Terminology(source: InMemoryDefinitions())

    @Test(arguments: composeCases)
    func expansionAndMembershipFollowTheRules(compose: String, expected: String) throws {
        let two = "'include':[{'system':'urn:d','concept':[{'code':'water'},{'code':'aspirin'}]}]"
        let terminology = try drugs([
            valueSet("urn:v", "'compose':{\(compose)}"), valueSet("urn:two", "'compose':{\(two)}"),
            valueSet("urn:drugs", "'compose':{\(filter("concept", "is-a", "drug"))}"),
        ])
        let codes = try terminology.codes("url=urn:v")
        #expect(codes.joined(separator: " ") == expected)
        for code in ["drug", "antibiotic", "penicillin", "amoxicillin", "aspirin", "water", "x"] {
            for system in ["urn:d", nil] {
                let found = try terminology.contains(
                    system: system, code: code, valueSet: "urn:v", allowsAbstract: true)
                #expect(found == (codes.contains(code) ? .member : .notMember), "\(code)")
            }
        }
    }

    @Test func builtInValueSetsAgreeWithTheSchema() throws {
        var compared = 0
        for expected in Schema.r4.valueSets where expected.isEnumerated {
            let codes = Set(try builtIn.codes("url=\(expected.url)|4.0.1&excludeNotForUI=true"))
            #expect(codes == Set(expected.includes.flatMap { $0.codes }), "\(expected.url)")
            compared += 1
        }
        #expect(compared > 200)
    }

    @Test func everyBuiltInValueSetExpandsOrNamesAMissingDefinition() throws {
        // This example filters on a property that its code system does not have.
        let urls = Terminology.coreValueSets.urls.filter { !$0.hasSuffix("/example-filter") }
        let kinds = urls.map { url in
            failure { try builtIn.expansion("count=0&url=" + url) }
        }
        #expect(kinds.count { $0 == nil } > 1000)
        #expect(kinds.count { $0 != nil && $0 != .notFound } == 0)
    }

    @Test func aStoredDefinitionReplacesTheBuiltInOne() throws {
        let url = "http://hl7.org/fhir/ValueSet/name-use"
        let stored = try drugs([valueSet(url, "'compose':{\(filter("form", "=", "tablet"))}")])
        #expect(try stored.codes("url=" + url) == ["aspirin"])
        #expect(failure { try builtIn.codes("url=\(url)|9") } == .notFound)
    }

    @Test func aMissingSystemMattersOnlyForItsOwnCodes() throws {
        let rules = "'include':[{'system':'urn:missing'},{'system':'urn:d'}]"
        let exclude = "'exclude':[{'system':'urn:missing','concept':[{'code':'out'}]}]"
        let terminology = try drugs([valueSet("urn:v", "'compose':{\(rules),\(exclude)}")])
        func test(_ system: String?, _ code: String) throws -> Membership {
            try terminology.contains(system: system, code: code, valueSet: "urn:v")
        }
        #expect(try test(nil, "aspirin") == .member)
        #expect(try test("urn:d", "Aspirin") == .notMember)
        #expect(try test("urn:d", "drug") == .notMember)
        #expect(try test("urn:missing", "out") == .notMember)
        #expect(try test("urn:missing", "a") == .unknown("CodeSystem urn:missing is not loaded."))
        #expect(failure { try terminology.codes("url=urn:v") } == .notFound)
    }

    @Test func anExistingExpansionIsUsedOnlyIfComplete() throws {
        let contains = "'contains':[{'contains':[{'system':'urn:s','code':'a'}]}]"
        let terminology = try drugs([
            valueSet(
                "urn:all", "'compose':{'include':[{'system':'urn:s'}]},'expansion':{\(contains)}"),
            valueSet("urn:page", "'expansion':{'total':2,\(contains)}"),
        ])
        #expect(try terminology.codes("url=urn:all") == ["a"])
        #expect(
            try terminology.contains(system: "urn:s", code: "a", valueSet: "urn:all") == .member)
        #expect(
            try terminology.contains(system: nil, code: "b", valueSet: "urn:page") != .notMember)
        #expect(failure { try terminology.codes("url=urn:page") } == .notSupported)
    }

    @Test func cyclesAndLimitsAreErrors() throws {
        func importing(_ url: String, _ next: String) throws -> JSONValue {
            try valueSet(url, "'compose':{'include':[{'valueSet':['\(next)','\(next)']}]}")
        }
        let codes = (0...TerminologyLimits.pageCodesMax).map { "{'code':'c\($0)'}" }
        let large = "{'system':'urn:s','concept':[\(codes.joined(separator: ","))]}"
        let terminology = try drugs(
            (0..<40).map { try importing("urn:\($0)", "urn:\($0 + 1)") } + [
                importing("urn:loop", "urn:loop"),
                valueSet("urn:large", "'compose':{'include':[\(large)]}"),
                valueSet("urn:regex", "'compose':{\(filter("code", "regex", "(a"))}"),
            ])
        #expect(failure { try terminology.codes("url=urn:loop") } == .processing)
        #expect(failure { try terminology.codes("url=urn:0") } == .tooCostly)
        #expect(failure { try terminology.codes("url=urn:large") } == .tooCostly)
        #expect(failure { try terminology.codes("url=urn:regex") } == .invalid)
        #expect(try terminology.expansion("url=urn:large&count=1")["total"] == 10_001)
        #expect(try terminology.contains(system: nil, code: "a", valueSet: "urn:0") != .notMember)
    }

    @Test(arguments: [
        filter("parent", "exists", "False"),
        "'include':[{'valueSet':['http://hl7.org/fhir/ValueSet/name-use'],'concept':[{'code':'old'}]}]",
    ])
    func aMalformedRuleIsRefused(compose: String) throws {
        let terminology = try drugs([valueSet("urn:v", "'compose':{\(compose)}")])
        #expect(failure { try terminology.codes("url=urn:v") } == .invalid)
    }

    @Test func aReservedSpaceWithABadPatternLeavesACodeUndecided() throws {
        func lacks(_ code: String, _ pattern: String) throws -> Bool {
            let system = try json(
                """
                {'resourceType':'CodeSystem','url':'urn:r','concept':[{'code':'a'}],'extension':[
                 {'url':'http://hl7.org/fhir/StructureDefinition/codesystem-reservedCodeSpace',
                  'extension':[{'url':'reservedCodeSpace','valueString':'\(pattern)'}]}]}
                """)
            return try drugs([system]).lacks(code, in: Canonical("urn:r"))
        }
        let found: [Bool] = try [lacks("x1", "x.*"), lacks("y", "x.*"), lacks("a", "(x")]
        #expect(found == [false, true, false])
        #expect(failure { try lacks("x1", "(x") } == .invalid)
    }

    @Test func errorsOfTheSourcePropagate() {
        struct Broken: DefinitionSource, Error {
            func definition(_ type: String, url: String, version: String?) throws -> JSONValue? {
                if type == "CodeSystem" { throw self }
                return nil
            }
        }
        let url = "http://hl7.org/fhir/ValueSet/name-use"
        let terminology = Terminology(source: Broken())
        #expect(throws: Broken.self) { try terminology.codes("url=" + url) }
        #expect(throws: Broken.self) {
            try terminology.contains(system: nil, code: "old", valueSet: url)
        }
    }

    @Test(arguments: ["1", "2"])
    func aStoredExpansionMustBeOfTheLoadedRelease(version: String) throws {
        let stored =
            "'parameter':[{'name':'version','valueUri':'urn:d|\(version)'}],'contains':[{'system':'urn:d','code':'water'}]"
        let terminology = try drugs([
            valueSet(
                "urn:v",
                "'compose':{\(filter("constraint", "=", "<< drug"))},'expansion':{\(stored)}")
        ])
        #expect(
            failure { try terminology.codes("url=urn:v") }
                == (version == "2" ? nil : .notSupported))
        let found = try terminology.contains(system: "urn:d", code: "water", valueSet: "urn:v")
        #expect((found == .member) == (version == "2"))
    }

    @Test func aNationalEditionOfSNOMEDComesAfterTheInternationalOne() {
        let ordered = [
            "900000000000207008/version/20200131", "900000000000207008/version/20260701",
            "999000041000000102/version/20250101",
            "83821000000107/version/20260301",
        ].map { "http://snomed.info/sct/" + $0 }
        #expect(ordered.reversed().sorted { Canonical.isVersion($0, before: $1) } == ordered)
    }

    @Test func theLatestVersionIsTheDefault() throws {
        let source = InMemoryDefinitions(
            try ["1.9", "1.10", "1.10-draft"].map { try valueSet("urn:v", "'version':'\($0)'") })
        #expect(source.definition("ValueSet", url: "urn:v", version: nil)?["version"] == "1.10")
        #expect(source.definition("ValueSet", url: "urn:v", version: "1.9")?["version"] == "1.9")
        #expect(source.definition("CodeSystem", url: "urn:v", version: nil) == nil)
    }
}
